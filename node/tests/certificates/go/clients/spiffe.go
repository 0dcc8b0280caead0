package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"conclave.example/cases"
	"github.com/hashicorp/vault/api"
	"github.com/spiffe/go-spiffe/v2/bundle/spiffebundle"
	"github.com/spiffe/go-spiffe/v2/bundle/x509bundle"
	"github.com/spiffe/go-spiffe/v2/federation"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
)

var (
	domain      = spiffeid.RequireTrustDomainFromString("corp.example")
	otherDomain = spiffeid.RequireTrustDomainFromString("other.example")
)

// A certificate for a host, by Vault's API.
func newSVID(profile, token, id string) (*x509svid.SVID, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	uri, err := url.Parse(id)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{URIs: []*url.URL{uri}}, key)
	if err != nil {
		return nil, err
	}
	config := api.DefaultConfig()
	config.Address = serverURL()
	if err := config.ConfigureTLS(&api.TLSConfig{CACert: setting("CONJUR_CERT_FILE")}); err != nil {
		return nil, err
	}
	client, err := api.NewClient(config)
	if err != nil {
		return nil, err
	}
	client.SetToken(token)
	request := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
	answer, err := client.Logical().Write("internal/sign/"+profile, map[string]any{"csr": string(request)})
	if err != nil {
		return nil, err
	}
	chain := fmt.Sprintf("%s\n%s\n", answer.Data["certificate"], answer.Data["issuing_ca"])
	encodedKey, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return x509svid.Parse([]byte(chain), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encodedKey}))
}

func webSVID() (*x509svid.SVID, error) {
	return newSVID("workload", setting("WEB_TOKEN"), "spiffe://corp.example/app/web")
}

func fetchBundle(domain spiffeid.TrustDomain) (*spiffebundle.Bundle, error) {
	address := fmt.Sprintf("%s/spiffe/%s/internal/bundle", serverURL(), setting("CONJUR_ACCOUNT"))
	return federation.FetchBundle(background, domain, address, federation.WithWebPKIRoots(serverRoots()))
}

// Lets a client say something to a server. Each trusts whom its bundles and its authorizer allow.
func talk(server, client *tls.Config) error {
	listener, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		return err
	}
	defer listener.Close()
	served := make(chan error, 1)
	go func() {
		connection, err := listener.Accept()
		if err == nil {
			_, err = io.Copy(connection, connection)
			err = errors.Join(err, connection.Close())
		}
		served <- err
	}()
	connection, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", listener.Addr().String(), client)
	if err == nil {
		_, err = connection.Write([]byte("hello"))
		err = errors.Join(err, connection.CloseWrite())
		heard, readError := io.ReadAll(connection)
		err = errors.Join(err, readError, connection.Close())
		if err == nil && string(heard) != "hello" {
			err = fmt.Errorf("heard %q", heard)
		}
	}
	return errors.Join(err, <-served)
}

func talkByMutualTLS() error {
	web, err := webSVID()
	if err != nil {
		return err
	}
	db, err := newSVID("workload", setting("DB_TOKEN"), "spiffe://corp.example/app/db")
	if err != nil {
		return err
	}
	bundle, err := fetchBundle(domain)
	if err != nil {
		return err
	}
	for _, pair := range [][2]*x509svid.SVID{{web, db}, {db, web}} {
		server := tlsconfig.MTLSServerConfig(pair[0], bundle, tlsconfig.AuthorizeID(pair[1].ID))
		client := tlsconfig.MTLSClientConfig(pair[1], bundle, tlsconfig.AuthorizeID(pair[0].ID))
		if err := talk(server, client); err != nil {
			return err
		}
	}
	return nil
}

func refuseOtherDomain() error {
	web, err := webSVID()
	if err != nil {
		return err
	}
	stranger, err := newSVID("elsewhere", setting("DB_TOKEN"), "spiffe://other.example/app/db")
	if err != nil {
		return err
	}
	own, err := fetchBundle(domain)
	if err != nil {
		return err
	}
	other, err := fetchBundle(otherDomain)
	if err != nil {
		return err
	}
	client := tlsconfig.MTLSClientConfig(stranger, own, tlsconfig.AuthorizeID(web.ID))
	both := x509bundle.NewSet(own.X509Bundle(), other.X509Bundle())
	for expected, server := range map[string]*tls.Config{
		"no X.509 bundle for trust domain": tlsconfig.MTLSServerConfig(web, own, tlsconfig.AuthorizeAny()),
		"unexpected trust domain":          tlsconfig.MTLSServerConfig(web, both, tlsconfig.AuthorizeMemberOf(domain)),
	} {
		if err := talk(server, client); err == nil || !strings.Contains(err.Error(), expected) {
			return fmt.Errorf("no %q: %w", expected, err)
		}
	}
	return nil
}

// Orders a new root for the CAs of the account, as an operator does.
func replaceRoot() error {
	request, err := http.NewRequest(http.MethodPost, serverURL()+"/ca/"+setting("CONJUR_ACCOUNT")+"/root/rotate", nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", setting("ADMIN_AUTHORIZATION"))
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: serverRoots()}}}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusNoContent {
		return errors.New(answer.Status)
	}
	return nil
}

func trustNewRootInTime() error {
	before, err := fetchBundle(domain)
	if err != nil {
		return err
	}
	old, err := webSVID()
	if err != nil {
		return err
	}
	ordered := time.Now()
	if err := replaceRoot(); err != nil {
		return err
	}
	for time.Since(ordered) < time.Minute {
		bundle, err := fetchBundle(domain)
		if err != nil {
			return err
		}
		first, _ := before.SequenceNumber()
		last, _ := bundle.SequenceNumber()
		if roots := len(bundle.X509Authorities()); roots != 2 || last <= first {
			return fmt.Errorf("the bundle has %d roots, and the sequence %d after %d", roots, last, first)
		}
		if _, _, err := x509svid.Verify(old.Certificates, bundle); err != nil {
			return fmt.Errorf("the old root is no longer trusted: %w", err)
		}
		next, err := webSVID()
		if err != nil {
			return err
		}
		if _, _, err := x509svid.Verify(next.Certificates, bundle); err != nil {
			return fmt.Errorf("the new root signed before it was in the bundle: %w", err)
		}
		if _, _, err := x509svid.Verify(next.Certificates, before); err != nil {
			if hint, _ := before.RefreshHint(); time.Since(ordered) < hint {
				return fmt.Errorf("refused by a bundle that is younger than its refresh hint of %v: %w", hint, err)
			}
			return nil
		}
	}
	return errors.New("the new root does not sign")
}

func runSPIFFE() error {
	return cases.Run([]cases.Case{
		cases.New("workloads talk by mutual TLS", talkByMutualTLS),
		cases.New("workload of another trust domain is refused", refuseOtherDomain),
		cases.New("new root signs when everybody has fetched it", trustNewRootInTime),
	})
}
