package main

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os"
)

// Prints the pages that the arguments name, trusting only the certificate in ROOT.
func fetchPages() error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(setting("ROOT")))
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	for _, url := range os.Args[2:] {
		answer, err := client.Get(url)
		if err != nil {
			return err
		}
		_, err = io.Copy(os.Stdout, answer.Body)
		answer.Body.Close()
		if err != nil {
			return err
		}
	}
	return nil
}
