// Clients of a cluster's certificates: lego, go-spiffe and zlint. The first argument says which.
package main

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/go-acme/lego/v5/lego"
)

func setting(name string) string {
	value, found := os.LookupEnv(name)
	if !found {
		panic(name + " is not set")
	}
	return value
}

func serverURL() string {
	return setting("CONJUR_APPLIANCE_URL")
}

// The roots by which clients know the server.
func serverRoots() *x509.CertPool {
	pool, err := lego.CreateCertPool([]string{setting("CONJUR_CERT_FILE")}, false)
	if err != nil {
		panic(err)
	}
	return pool
}

func parse(chain []byte) ([]*x509.Certificate, error) {
	var found []*x509.Certificate
	for block, rest := pem.Decode(chain); block != nil; block, rest = pem.Decode(rest) {
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		found = append(found, certificate)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no certificates in %q", chain)
	}
	return found, nil
}

// The root of the CA `internal`.
func root(client *http.Client) (*x509.Certificate, error) {
	answer, err := client.Get(serverURL() + "/v1/internal/ca_chain")
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		return nil, err
	}
	chain, err := parse(body)
	if err != nil {
		return nil, err
	}
	return chain[len(chain)-1], nil
}

func main() {
	programs := map[string]func() error{"acme": runACME, "fetch": fetchPages, "lint": lintInput, "spiffe": runSPIFFE}
	if err := programs[os.Args[1]](); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
