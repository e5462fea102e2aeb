// The tour shows the common calls. It needs KVFLEET_ENDPOINT and KVFLEET_TOKEN, and changes only keys with the prefix tour/.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	client, err := kvfleet.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	for _, step := range []func(context.Context, *kvfleet.Client) error{records, countersAndLists, severalRecords, watch, lock} {
		if err := step(ctx, client); err != nil {
			return err
		}
	}

	result, err := client.DeleteRange(ctx, "tour/")
	if err != nil {
		return err
	}
	fmt.Println("deleted:", result.Deleted)
	return nil
}

func records(ctx context.Context, client *kvfleet.Client) error {
	if _, err := client.Put(ctx, "tour/greeting", kvfleet.Text("hello"), kvfleet.WithTTL(time.Hour)); err != nil {
		return err
	}
	item, err := client.Get(ctx, "tour/greeting")
	if err != nil {
		return err
	}
	fmt.Printf("get: %s\n", item.Value)

	// Write only if nobody else has written since the read.
	if _, err := client.Put(ctx, "tour/greeting", kvfleet.Text("bye"), kvfleet.IfRevision(item.Revision)); err != nil {
		return err
	}

	// Only one of many clients can create a record.
	_, err = client.Create(ctx, "tour/order", kvfleet.JSON(map[string]any{"state": "new", "total": 12}))
	if err != nil && !errors.Is(err, kvfleet.ErrExists) {
		return err
	}
	_, err = client.Patch(ctx, "tour/order", kvfleet.WithMergePatch(map[string]any{"state": "paid"}))
	return err
}

func countersAndLists(ctx context.Context, client *kvfleet.Client) error {
	visits, err := client.Add(ctx, "tour/visits", 1, kvfleet.WithMax(100))
	if err != nil {
		return err
	}
	fmt.Println("visits:", visits.Value)

	if _, err := client.Push(ctx, "tour/jobs", []string{"first", "second"}); err != nil {
		return err
	}
	oldest, err := client.Pop(ctx, "tour/jobs", kvfleet.AtHead())
	if err != nil {
		return err
	}
	fmt.Println("popped:", oldest.Values)
	return nil
}

func severalRecords(ctx context.Context, client *kvfleet.Client) error {
	result, err := client.Txn(ctx, kvfleet.Txn{
		If:   []kvfleet.Condition{kvfleet.Exists("tour/order")},
		Then: []kvfleet.Op{kvfleet.OpAdd("tour/visits", 2), kvfleet.OpDelete("tour/jobs")},
	})
	if err != nil {
		return err
	}
	fmt.Println("transaction:", result.Succeeded)

	for record, err := range client.Scan(ctx, "tour/") {
		if err != nil {
			return err
		}
		fmt.Printf("scan: %s = %s\n", record.Key, record.Value)
	}
	return nil
}

// watch deletes a record after it has seen its current state, and then sees the deletion.
func watch(ctx context.Context, client *kvfleet.Client) error {
	for state, err := range client.Watch(ctx, "tour/greeting") {
		if err != nil {
			return err
		}
		if state.Record == nil {
			fmt.Println("watch: absent")
			break
		}

		fmt.Printf("watch: %s\n", state.Record.Value)
		if _, err := client.Delete(ctx, "tour/greeting"); err != nil {
			return err
		}
	}
	return nil
}

func lock(ctx context.Context, client *kvfleet.Client) error {
	return client.RunLocked(ctx, "tour/lock", func(ctx context.Context, fence uint64) error {
		fmt.Println("locked with the fencing number", fence)
		return nil
	})
}
