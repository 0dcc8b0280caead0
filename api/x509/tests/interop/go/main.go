// Prints Go's verdict for each of the chains in DIRECTORY/0 to DIRECTORY/COUNT-1.
//
// Usage: verify UNIX_TIME COUNT DIRECTORY
package main

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func pool(path string) *x509.CertPool {
	certificates := x509.NewCertPool()
	certificates.AppendCertsFromPEM(must(os.ReadFile(path)))
	return certificates
}

func main() {
	now := time.Unix(must(strconv.ParseInt(os.Args[1], 10, 64)), 0)
	for number := 0; number < must(strconv.Atoi(os.Args[2])); number++ {
		directory := filepath.Join(os.Args[3], strconv.Itoa(number))
		block, _ := pem.Decode(must(os.ReadFile(filepath.Join(directory, "leaf.pem"))))
		_, err := must(x509.ParseCertificate(block.Bytes)).Verify(x509.VerifyOptions{
			Roots:         pool(filepath.Join(directory, "root.pem")),
			Intermediates: pool(filepath.Join(directory, "intermediates.pem")),
			CurrentTime:   now,
		})
		if err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}
