// This program writes a record with the client for the Secret in the directory of its argument, and prints the value that it reads back.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, secret string) error {
	client, err := kvfleet.FromSecret(secret)
	if err != nil {
		return err
	}
	defer client.Close()

	if _, err := client.Put(ctx, "go", kvfleet.Text("from Go")); err != nil {
		return err
	}
	item, err := client.Get(ctx, "go")
	if err != nil {
		return err
	}
	fmt.Printf("%s", item.Value)
	return nil
}
