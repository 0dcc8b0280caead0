package main

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"conclave.example/cases"
	"github.com/go-acme/lego/v5/acme"
	"github.com/go-acme/lego/v5/acme/api"
	"github.com/go-acme/lego/v5/certcrypto"
	"github.com/go-acme/lego/v5/certificate"
	"github.com/go-acme/lego/v5/challenge"
	"github.com/go-acme/lego/v5/challenge/dns01"
	"github.com/go-acme/lego/v5/challenge/http01"
	"github.com/go-acme/lego/v5/challenge/tlsalpn01"
	"github.com/go-acme/lego/v5/lego"
	"github.com/go-acme/lego/v5/registration"
)

var background = context.Background()

type user struct {
	key     crypto.Signer
	account *acme.ExtendedAccount
}

func (u *user) GetEmail() string                       { return "web@corp.example" }
func (u *user) GetPrivateKey() crypto.Signer           { return u.key }
func (u *user) GetRegistration() *acme.ExtendedAccount { return u.account }

// The answers to new orders, which lego keeps to itself.
type orders struct {
	http.RoundTripper
	answers []orderAnswer
}

type orderAnswer struct {
	status   int
	replaces string
}

func (o *orders) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := o.RoundTripper.RoundTrip(request)
	if err != nil || !strings.HasSuffix(request.URL.Path, "/new-order") {
		return answer, err
	}
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		return nil, err
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	var order struct{ Replaces string }
	if err := json.Unmarshal(body, &order); err != nil {
		return nil, err
	}
	o.answers = append(o.answers, orderAnswer{answer.StatusCode, order.Replaces})
	return answer, nil
}

type client struct {
	*lego.Client
	orders *orders
	http   *http.Client
}

// An account at the directory of a profile. Both profiles see the same key with the same binding.
func connect(profile string, key crypto.Signer) (*client, error) {
	user := &user{key: key}
	config := lego.NewConfig(user)
	config.CADirURL = fmt.Sprintf("%s/acme/%s/internal/%s/directory", serverURL(), setting("CONJUR_ACCOUNT"), profile)
	orders := &orders{RoundTripper: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: serverRoots()}}}
	config.HTTPClient.Transport = orders
	connected, err := lego.NewClient(config)
	if err != nil {
		return nil, err
	}
	options := registration.RegisterEABOptions{
		TermsOfServiceAgreed: true, Kid: setting("BINDING_ID"), HmacEncoded: setting("BINDING_KEY"),
	}
	user.account, err = connected.Registration.RegisterWithExternalAccountBinding(background, options)
	return &client{connected, orders, config.HTTPClient}, err
}

func (c *client) obtain(names ...string) (*certificate.Resource, error) {
	request := certificate.ObtainRequest{Domains: names, KeyType: certcrypto.EC256, Bundle: true}
	found, err := c.Certificate.Obtain(background, request)
	if err != nil {
		return nil, err
	}
	return found, c.check(found, names...)
}

// Whether a server with this certificate is trusted under its names.
func (c *client) check(found *certificate.Resource, names ...string) error {
	chain, err := parse(found.Certificate)
	if err != nil {
		return err
	}
	if !slices.Equal(slices.Sorted(slices.Values(chain[0].DNSNames)), slices.Sorted(slices.Values(names))) {
		return fmt.Errorf("the certificate has the names %v", chain[0].DNSNames)
	}
	root, err := root(c.http)
	if err != nil {
		return err
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(root)
	for _, issuer := range chain[1:] {
		between.AddCert(issuer)
	}
	for _, name := range names {
		name = strings.Replace(name, "*", "any", 1)
		options := x509.VerifyOptions{DNSName: name, Roots: roots, Intermediates: between}
		if _, err := chain[0].Verify(options); err != nil {
			return err
		}
	}
	_, err = tls.X509KeyPair(found.Certificate, found.PrivateKey)
	return err
}

func (c *client) obtainNothing(name, kind string) error {
	found, err := c.obtain(name)
	if err == nil {
		return fmt.Errorf("got %s", found.Certificate)
	}
	for _, part := range []string{"invalid challenge", "urn:ietf:params:acme:error:" + kind} {
		if !strings.Contains(err.Error(), part) {
			return fmt.Errorf("no %q in %w", part, err)
		}
	}
	return nil
}

// Serves what does not prove anything.
type wrongContent struct{ challenge.Provider }

func (w wrongContent) Present(ctx context.Context, domain, token, _ string) error {
	return w.Provider.Present(ctx, domain, token, token+".wrong")
}

// Speaks the protocol of tls-alpn-01, with a certificate that lacks the extension with the proof.
type noExtension struct {
	address  string
	listener net.Listener
}

func (n *noExtension) Present(_ context.Context, domain, _, _ string) error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	certificate, err := certcrypto.GeneratePemCert(key, domain, nil)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(certificate, certcrypto.PEMEncode(key))
	if err != nil {
		return err
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{tlsalpn01.ACMETLS1Protocol}}
	n.listener, err = tls.Listen("tcp", n.address, config)
	if err != nil {
		return err
	}
	go func() { _ = http.Serve(n.listener, http.NotFoundHandler()) }()
	return nil
}

func (n *noExtension) CleanUp(context.Context, string, string, string) error {
	return n.listener.Close()
}

// Sets TXT records at pebble-challtestsrv.
type records struct{ server string }

func (r records) send(path string, body map[string]string) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	answer, err := http.Post(r.server+path, "application/json", bytes.NewReader(encoded))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return errors.New(answer.Status)
	}
	return nil
}

func (r records) Present(ctx context.Context, domain, _, keyAuth string) error {
	info := dns01.GetChallengeInfo(ctx, domain, keyAuth)
	return r.send("/set-txt", map[string]string{"host": info.EffectiveFQDN, "value": info.Value})
}

func (r records) CleanUp(ctx context.Context, domain, _, keyAuth string) error {
	info := dns01.GetChallengeInfo(ctx, domain, keyAuth)
	return r.send("/clear-txt", map[string]string{"host": info.EffectiveFQDN})
}

func (r records) Timeout() (time.Duration, time.Duration) {
	return 10 * time.Second, 10 * time.Millisecond
}

func runACME() error {
	key, err := certcrypto.GeneratePrivateKey(certcrypto.EC256)
	if err != nil {
		return err
	}
	proven, err := connect("proven", key)
	if err != nil {
		return err
	}
	granted, err := connect("plain", key)
	if err != nil {
		return err
	}
	host := setting("CHALLENGE_HOST")
	// Names are looked up nowhere else.
	options := dns01.NewOptions()
	options.RecursiveNameservers = []string{setting("CONCLAVE_ACME_DNS_SERVER")}
	dns01.SetDefaultClient(dns01.NewClient(options))
	// Each case has one way to prove names.
	solve := func(set func() error, run func() error) func() error {
		return func() error {
			proven.Challenge.ResetSolvers()
			return errors.Join(set(), run())
		}
	}
	http01Server, tlsServer := http01.NewProviderServer(host, ""), tlsalpn01.NewProviderServer(host, "")
	return cases.Run([]cases.Case{
		cases.New("file on port 80 proves a name", solve(
			func() error { return proven.Challenge.SetHTTP01Provider(http01Server) },
			func() error { _, err := proven.obtain("file.corp.example"); return err },
		)),
		cases.New("file with other content is refused", solve(
			func() error { return proven.Challenge.SetHTTP01Provider(wrongContent{http01Server}) },
			func() error { return proven.obtainNothing("wrong-file.corp.example", "incorrectResponse") },
		)),
		cases.New("two TXT records prove a name and its wildcard", solve(
			func() error {
				return proven.Challenge.SetDNS01Provider(records{setting("DNS_MANAGEMENT_URL")},
					dns01.DisableAuthoritativeNssPropagationRequirement())
			},
			func() error { _, err := proven.obtain("*.txt.corp.example", "txt.corp.example"); return err },
		)),
		cases.New("certificate on port 443 proves a name", solve(
			func() error { return proven.Challenge.SetTLSALPN01Provider(tlsServer) },
			func() error { _, err := proven.obtain("tls.corp.example"); return err },
		)),
		cases.New("certificate without the extension is refused", solve(
			func() error { return proven.Challenge.SetTLSALPN01Provider(&noExtension{address: host + ":443"}) },
			func() error { return proven.obtainNothing("wrong-tls.corp.example", "incorrectResponse") },
		)),
		cases.New("renewal names what it replaces, and goes on if that was replaced before", granted.renewTwice),
	})
}

func (c *client) renewTwice() error {
	const name = "renewed.corp.example"
	first, err := c.obtain(name)
	if err != nil {
		return err
	}
	chain, err := parse(first.Certificate)
	if err != nil {
		return err
	}
	info, err := c.Certificate.GetRenewalInfo(background, chain[0])
	if err != nil {
		return err
	}
	window := info.SuggestedWindow
	if !window.Start.Before(window.End) || window.Start.Before(chain[0].NotBefore) || window.End.After(chain[0].NotAfter) {
		return fmt.Errorf("the window is %v", window)
	}
	id, err := api.MakeARICertID(chain[0])
	if err != nil {
		return err
	}
	c.orders.answers = nil
	for range 2 {
		next, err := c.Certificate.Renew(background, *first, &certificate.RenewOptions{Bundle: true, UseARICertID: true})
		if err != nil {
			return err
		}
		if err := c.check(next, name); err != nil {
			return err
		}
		if bytes.Equal(next.Certificate, first.Certificate) {
			return errors.New("the certificate is the old one")
		}
	}
	expected := []orderAnswer{{http.StatusCreated, id}, {http.StatusConflict, ""}, {http.StatusCreated, ""}}
	if !slices.Equal(c.orders.answers, expected) {
		return fmt.Errorf("orders were answered by %v", c.orders.answers)
	}
	return nil
}
