// Calls the Go client, or net/http, for Driver in channels.py. The arguments are an endpoint and a token per tenant.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

type tenant struct {
	endpoint, token string
	client          *kvfleet.Client
}

func main() {
	var tenants []tenant
	for pair := range slices.Chunk(os.Args[1:], 2) {
		client, err := kvfleet.New(pair[0], kvfleet.WithToken(pair[1]), kvfleet.WithRetries(0))
		if err != nil {
			log.Fatal(err)
		}
		tenants = append(tenants, tenant{pair[0], pair[1], client})
	}

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var number, size int
		var library, operation string
		if _, err := fmt.Sscan(lines.Text(), &number, &library, &operation, &size); err != nil {
			log.Fatal(err)
		}
		call := tenants[number].callClient
		if library == "plain" {
			call = tenants[number].callPlain
		}
		if err := call(operation, size); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
}

func (t tenant) callClient(operation string, size int) (err error) {
	switch ctx := context.Background(); operation {
	case "get":
		_, err = t.client.Get(ctx, fmt.Sprint("value:", size))
	case "put":
		_, err = t.client.Put(ctx, "written", kvfleet.Text(strings.Repeat("x", size)))
	default:
		_, err = t.client.ScanPage(ctx, "k/", kvfleet.WithPageSize(size))
	}
	return err
}

func (t tenant) callPlain(operation string, size int) error {
	method, resource, value := "GET", fmt.Sprint("/keys/value:", size), ""
	switch operation {
	case "put":
		method, resource, value = "PUT", "/keys/written", strings.Repeat("x", size)
	case "scan":
		resource = fmt.Sprint("/keys?prefix=k/&limit=", size)
	}
	request, err := http.NewRequest(method, t.endpoint+resource, strings.NewReader(value))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+t.token)
	request.Header.Set("Accept-Encoding", "identity")

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		return errors.New(response.Status)
	}
	body, err := io.ReadAll(response.Body)
	if err != nil || operation != "scan" {
		return err
	}
	return json.Unmarshal(body, new(any))
}
