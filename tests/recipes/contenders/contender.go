// The Go contender of test_contention.py, which describes its commands.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func main() {
	ctx := context.Background()
	key := os.Args[1]
	holder := os.Args[2]
	ttl, err := time.ParseDuration(os.Args[3] + "s")
	if err != nil {
		log.Fatal(err)
	}
	client, err := kvfleet.FromEnv()
	if err != nil {
		log.Fatal(err)
	}

	var lock *kvfleet.Lock
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		switch commands.Text() {
		case "acquire":
			if lock, err = client.Lock(ctx, key, kvfleet.WithHolder(holder), kvfleet.WithTTL(ttl)); err != nil {
				log.Fatal(err)
			}
			fmt.Println("acquired", lock.Fence())
		case "check":
			if lock.Held() {
				fmt.Println("held")
			} else {
				fmt.Println("lost")
			}
		case "write":
			fmt.Println(lock.Fence())
		case "count":
			if _, err := client.Batch(ctx, []kvfleet.Op{kvfleet.OpAdd(key+"/count", 1)}, kvfleet.If(lock.Condition())); err != nil {
				log.Fatal(err)
			}
			fmt.Println("counted")
		case "await-loss":
			<-lock.Context().Done()
			fmt.Println("notified")
		case "release":
			if err := lock.Release(ctx); err != nil {
				log.Print(err)
				fmt.Println("failed")
			} else {
				fmt.Println("released")
			}
		default:
			log.Fatalf("unknown command %q", commands.Text())
		}
	}
}
