package kvfleet_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// connect returns a client for KVFLEET_ENDPOINT and KVFLEET_TOKEN. The examples expect an empty tenant, such as that of `kvnode --dev`.
func connect() *kvfleet.Client {
	client, err := kvfleet.FromEnv()
	if err != nil {
		log.Fatal(err)
	}
	return client
}

// A read-modify-write loop: the put fails if another client has written since the read.
func ExampleIfRevision() {
	ctx := context.Background()
	client := connect()
	defer client.Close()

	for {
		var cart struct{ Items []string }
		item, err := client.Get(ctx, "carts/ann")
		if err == nil {
			err = json.Unmarshal(item.Value, &cart)
		}
		if err != nil && !errors.Is(err, kvfleet.ErrNotFound) {
			log.Fatal(err)
		}

		// The revision of an absent record is 0.
		cart.Items = append(cart.Items, "tea")
		_, err = client.Put(ctx, "carts/ann", kvfleet.JSON(cart), kvfleet.IfRevision(item.Revision))
		if errors.Is(err, kvfleet.ErrPreconditionFailed) {
			continue
		}
		fmt.Println(cart.Items, err)
		break
	}
	// Output: [tea] <nil>
}

func ExampleClient_Add() {
	ctx := context.Background()
	client := connect()
	defer client.Close()

	for range 3 {
		seats, err := client.Add(ctx, "seats", 1, kvfleet.WithMax(2))
		switch {
		case errors.Is(err, kvfleet.ErrOutOfBounds):
			fmt.Println("sold out")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println("seat", seats.Value)
		}
	}
	// Output:
	// seat 1
	// seat 2
	// sold out
}

func ExampleError() {
	client := connect()
	defer client.Close()

	_, err := client.Batch(context.Background(), []kvfleet.Op{
		kvfleet.OpPut("stock/tea", kvfleet.Text("7")),
		kvfleet.OpUpdate("stock/coffee", kvfleet.Text("3")),
	})

	if rejected, ok := errors.AsType[*kvfleet.Error](err); ok {
		fmt.Println(rejected.Status, rejected.Code, rejected.Pointer)
	}
	// Output: 404 key-not-found /ops/1
}

func ExampleClient_Scan() {
	ctx := context.Background()
	client := connect()
	defer client.Close()

	_, err := client.Batch(ctx, []kvfleet.Op{kvfleet.OpPut("users/bob", kvfleet.Text("Bob")), kvfleet.OpPut("users/ann", kvfleet.Text("Ann"))})
	if err != nil {
		log.Fatal(err)
	}

	for record, err := range client.Scan(ctx, "users/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(record.Key, string(record.Value))
	}
	// Output:
	// users/ann Ann
	// users/bob Bob
}

func ExampleClient_Watch() {
	ctx := context.Background()
	client := connect()
	defer client.Close()

	for state, err := range client.Watch(ctx, "mode") {
		if err != nil {
			log.Fatal(err)
		}
		if state.Record != nil {
			fmt.Println(string(state.Record.Value))
			break
		}

		fmt.Println("absent")
		if _, err := client.Put(ctx, "mode", kvfleet.Text("maintenance")); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// absent
	// maintenance
}

func ExampleClient_RunLocked() {
	client := connect()
	defer client.Close()

	err := client.RunLocked(context.Background(), "leader", func(ctx context.Context, fence uint64) error {
		_, err := client.TryLock(ctx, "leader")
		fmt.Println(err)

		// The store applies this write only while the lock is held.
		_, err = client.Batch(ctx, []kvfleet.Op{kvfleet.OpAdd("reports", 1)}, kvfleet.If(kvfleet.LockHeld(ctx)))
		return err
	}, kvfleet.WithHolder("pod-1"))
	if err != nil {
		log.Fatal(err)
	}
	// Output: kvfleet: the lock is held by "pod-1"
}
