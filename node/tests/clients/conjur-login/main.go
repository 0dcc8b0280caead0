// Logs in with conjur-api-go and saves the login in .netrc, or reads a secret with the saved login, as Conjur's CLI does.
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/cyberark/conjur-api-go/conjurapi"
)

func main() {
	config, err := conjurapi.LoadConfig()
	check(err)
	if os.Args[1] == "login" {
		client, err := conjurapi.NewClient(config)
		check(err)
		_, err = client.Login(os.Args[2], os.Args[3])
		check(err)
		return
	}
	client, err := conjurapi.NewClientFromEnvironment(config)
	check(err)
	value, err := client.RetrieveSecret(os.Args[2])
	check(err)
	fmt.Print(string(value))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
