package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"conclave.example/cases"
	"github.com/hashicorp/consul/api"
)

func makeCalls(client *api.Client) error {
	return cases.Run([]cases.Case{
		cases.New("roots are read", func() error { return readRoots(client) }),
		cases.New("configuration is changed", func() error { return changeConfiguration(client) }),
		cases.New("leaf has the configured TTL", func() error { return getLeaf(client) }, "configuration is changed"),
		cases.New("intention authorizes a service", func() error { return authorize(client) }),
	})
}

func readRoots(client *api.Client) error {
	roots, meta, err := client.Connect().CARoots(nil)
	if err != nil {
		return err
	}
	if len(roots.Roots) != 1 || roots.Roots[0].ID != roots.ActiveRootID || !roots.Roots[0].Active {
		return fmt.Errorf("roots: %+v", roots)
	}
	start := time.Now()
	options := &api.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: 300 * time.Millisecond}
	same, again, err := client.Agent().ConnectCARoots(options)
	if err != nil {
		return err
	}
	if again.LastIndex != meta.LastIndex || same.ActiveRootID != roots.ActiveRootID {
		return fmt.Errorf("agent's roots: %+v, index %d after %d", same, again.LastIndex, meta.LastIndex)
	}
	if waited := time.Since(start); waited < 300*time.Millisecond || waited > 3*time.Second {
		return fmt.Errorf("a query that waits took %v", waited)
	}
	return nil
}

func changeConfiguration(client *api.Client) error {
	connect := client.Connect()
	found, _, err := connect.CAGetConfig(nil)
	if err != nil {
		return err
	}
	found.Config["LeafCertTTL"] = "71h"
	if _, err := connect.CASetConfig(found, nil); err != nil {
		return err
	}
	changed, _, err := connect.CAGetConfig(nil)
	if err != nil {
		return err
	}
	parsed, err := api.ParseConsulCAConfig(changed.Config)
	if err != nil {
		return err
	}
	if parsed.LeafCertTTL != 71*time.Hour || changed.ModifyIndex <= found.ModifyIndex {
		return fmt.Errorf("configuration: %+v after %+v", changed, found)
	}
	var status api.StatusError
	_, err = connect.CASetConfig(&api.CAConfig{Provider: "nope"}, nil)
	if !errors.As(err, &status) || status.Code != 500 {
		return fmt.Errorf("unknown provider: %v", err)
	}
	return nil
}

func getLeaf(client *api.Client) error {
	leaf, meta, err := client.Agent().ConnectCALeaf("web", nil)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair([]byte(leaf.CertPEM), []byte(leaf.PrivateKeyPEM))
	if err != nil {
		return err
	}
	certificate, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		return err
	}
	life := certificate.NotAfter.Sub(certificate.NotBefore)
	isSame := certificate.URIs[0].String() == leaf.ServiceURI && certificate.NotAfter.Equal(leaf.ValidBefore)
	if !isSame || life != 71*time.Hour || meta.LastIndex != leaf.ModifyIndex {
		return fmt.Errorf("leaf: %+v lives %v, index %d", leaf, life, meta.LastIndex)
	}
	return nil
}

func authorize(client *api.Client) error {
	leaf, _, err := client.Agent().ConnectCALeaf("web", nil)
	if err != nil {
		return err
	}
	request := &api.AgentAuthorizeParams{
		Target: "db", ClientCertURI: leaf.ServiceURI, ClientCertSerial: leaf.SerialNumber,
	}
	before, err := client.Agent().ConnectAuthorize(request)
	if err != nil {
		return err
	}
	allow := &api.Intention{SourceName: "web", DestinationName: "db", Action: api.IntentionActionAllow}
	if _, err := client.Connect().IntentionUpsert(allow, nil); err != nil {
		return err
	}
	after, err := client.Agent().ConnectAuthorize(request)
	if err != nil {
		return err
	}
	if before.Authorized || !after.Authorized {
		return fmt.Errorf("authorized: %+v, with an intention: %+v", before, after)
	}
	return nil
}
