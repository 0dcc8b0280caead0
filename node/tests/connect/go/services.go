package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	connectionsAtOnce = 4
	checkEvery        = 20 * time.Millisecond
	retryAfter        = 200 * time.Millisecond
)

// A service with its certificate and the roots that it trusts, both kept current by queries that wait.
type service struct {
	name  string
	mutex sync.RWMutex
	pair  *tls.Certificate
	chain []*x509.Certificate
	roots *x509.CertPool
}

// What happened, printed at the end.
type report struct {
	mutex        sync.Mutex
	Handshakes   atomic.Int64
	Jobs         atomic.Int64
	Certificates atomic.Int64
	RootChanges  atomic.Int64
	Faults       []string
}

func (report *report) fault(format string, arguments ...any) {
	report.mutex.Lock()
	defer report.mutex.Unlock()
	text := time.Now().UTC().Format("15:04:05.000 ") + fmt.Sprintf(format, arguments...)
	report.Faults = append(report.Faults, text)
}

func parseChain(pair *tls.Certificate) ([]*x509.Certificate, error) {
	var chain []*x509.Certificate
	for _, der := range pair.Certificate {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, certificate)
	}
	return chain, nil
}

func verify(chain []*x509.Certificate, roots *x509.CertPool) error {
	between := x509.NewCertPool()
	for _, certificate := range chain[1:] {
		between.AddCert(certificate)
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, KeyUsages: usages})
	return err
}

func (service *service) setRoots(found *api.CARootList) error {
	roots := x509.NewCertPool()
	for _, root := range found.Roots {
		if !roots.AppendCertsFromPEM([]byte(root.RootCertPEM)) {
			return errors.New("a root without a certificate")
		}
	}
	service.mutex.Lock()
	defer service.mutex.Unlock()
	service.roots = roots
	return nil
}

func (service *service) setLeaf(leaf *api.LeafCert) error {
	pair, err := tls.X509KeyPair([]byte(leaf.CertPEM), []byte(leaf.PrivateKeyPEM))
	if err != nil {
		return err
	}
	chain, err := parseChain(&pair)
	if err != nil {
		return err
	}
	service.mutex.Lock()
	defer service.mutex.Unlock()
	service.pair, service.chain = &pair, chain
	return nil
}

// Repeats a query that waits for a change. On an error it asks the next server, as a local agent would.
func follow[Found any](clients []*api.Client, query func(*api.Client, *api.QueryOptions) (Found, *api.QueryMeta, error),
	take func(Found) error, fault func(error)) {
	var index uint64
	for at := 0; ; {
		client := clients[at%len(clients)]
		found, meta, err := query(client, &api.QueryOptions{WaitIndex: index, WaitTime: time.Minute})
		if err != nil {
			at++
			time.Sleep(retryAfter)
			continue
		}
		if meta.LastIndex != index {
			if err := take(found); err != nil {
				fault(err)
			}
		}
		index = meta.LastIndex
	}
}

func connect(addresses []string) ([]*api.Client, error) {
	var clients []*api.Client
	for _, address := range addresses {
		config := api.DefaultConfig()
		config.Address = address
		client, err := api.NewClient(config)
		if err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	return clients, nil
}

func startService(name string, clients []*api.Client, report *report) *service {
	service := &service{name: name}
	fault := func(err error) { report.fault("%s was given: %v", name, err) }
	queryRoots := func(client *api.Client, options *api.QueryOptions) (*api.CARootList, *api.QueryMeta, error) {
		return client.Agent().ConnectCARoots(options)
	}
	queryLeaf := func(client *api.Client, options *api.QueryOptions) (*api.LeafCert, *api.QueryMeta, error) {
		return client.Agent().ConnectCALeaf(name, options)
	}
	go follow(clients, queryRoots, func(roots *api.CARootList) error {
		report.RootChanges.Add(1)
		return service.setRoots(roots)
	}, fault)
	go follow(clients, queryLeaf, func(leaf *api.LeafCert) error {
		report.Certificates.Add(1)
		return service.setLeaf(leaf)
	}, fault)
	for !service.isReady() {
		time.Sleep(checkEvery)
	}
	return service
}

func (service *service) isReady() bool {
	service.mutex.RLock()
	defer service.mutex.RUnlock()
	return service.pair != nil && service.roots != nil
}

// What it holds must be valid at every moment.
func (service *service) checkAlways(report *report) {
	wasValid := true
	for {
		service.mutex.RLock()
		chain, roots := service.chain, service.roots
		service.mutex.RUnlock()
		err := verify(chain, roots)
		if err != nil && wasValid {
			report.fault("%s holds a certificate that fails: %v", service.name, err)
		}
		wasValid = err == nil
		time.Sleep(checkEvery)
	}
}

// As services of a mesh verify each other: by the chain and the SPIFFE id, not by the host's name.
func (service *service) tlsConfig(peers ...string) *tls.Config {
	service.mutex.RLock()
	defer service.mutex.RUnlock()
	roots := service.roots
	return &tls.Config{
		Certificates:       []tls.Certificate{*service.pair},
		InsecureSkipVerify: true,
		ClientAuth:         tls.RequireAnyClientCert,
		// Every connection is a new handshake.
		SessionTicketsDisabled: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			chain := state.PeerCertificates
			if len(chain) == 0 || len(chain[0].URIs) != 1 {
				return errors.New("no SPIFFE id")
			}
			name, isService := strings.CutPrefix(chain[0].URIs[0].Path, "/ns/default/dc/dc1/svc/")
			if !isService || !slices.Contains(peers, name) {
				return fmt.Errorf("%s instead of %v", chain[0].URIs[0], peers)
			}
			return verify(chain, roots)
		},
	}
}

func (service *service) serve(listener net.Listener, report *report, peers ...string) {
	for {
		connection, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			secured := tls.Server(connection, service.tlsConfig(peers...))
			defer secured.Close()
			if err := secured.Handshake(); err != nil {
				report.fault("%s refused a caller: %v", service.name, err)
				return
			}
			_, _ = io.Copy(secured, secured)
		}()
	}
}

func (service *service) call(address, peer string) error {
	connection, err := tls.Dial("tcp", address, service.tlsConfig(peer))
	if err != nil {
		return err
	}
	defer connection.Close()
	// With TLS 1.3 a client learns only from an answer that it was accepted.
	if _, err := connection.Write([]byte("ping")); err != nil {
		return err
	}
	_, err = io.ReadFull(connection, make([]byte, 4))
	return err
}

// Short jobs ask for their certificate when they start, so they have the newest one while services still trust older
// roots. They try again when no server answers.
func runJobs(database string, clients []*api.Client, report *report) {
	for at := 0; ; at++ {
		time.Sleep(checkEvery)
		client := clients[at%len(clients)]
		leaf, _, err := client.Agent().ConnectCALeaf("job", nil)
		if err != nil {
			continue
		}
		roots, _, err := client.Agent().ConnectCARoots(nil)
		if err != nil {
			continue
		}
		job := &service{name: "job"}
		if err := errors.Join(job.setRoots(roots), job.setLeaf(leaf)); err != nil {
			report.fault("job was given: %v", err)
			continue
		}
		if err := job.call(database, "db"); err != nil {
			report.fault("job cannot call db: %v", err)
		}
		report.Jobs.Add(1)
	}
}

func runServices(addresses []string) error {
	clients, err := connect(addresses)
	if err != nil {
		return err
	}
	report := &report{Faults: []string{}}
	web := startService("web", clients, report)
	reversed := slices.Clone(clients)
	slices.Reverse(reversed)
	db := startService("db", reversed, report)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go db.serve(listener, report, "web", "job")
	go web.checkAlways(report)
	go db.checkAlways(report)
	for range connectionsAtOnce {
		go func() {
			for {
				if err := web.call(listener.Addr().String(), "db"); err != nil {
					report.fault("web cannot call db: %v", err)
				}
				report.Handshakes.Add(1)
				time.Sleep(time.Millisecond)
			}
		}()
	}
	go runJobs(listener.Addr().String(), clients, report)
	fmt.Println("ready")
	// Each line asks for the counts so far.
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fmt.Println(report.Handshakes.Load(), report.Jobs.Load())
	}
	report.mutex.Lock()
	defer report.mutex.Unlock()
	return json.NewEncoder(os.Stdout).Encode(map[string]any{
		"handshakes": report.Handshakes.Load(), "jobs": report.Jobs.Load(), "certificates": report.Certificates.Load(),
		"root_changes": report.RootChanges.Load(), "faults": report.Faults,
	})
}
