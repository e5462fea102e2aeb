package main

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

// scheduleBacklog stores BACKLOG copies of one scheduled task, and returns their number.
func scheduleBacklog() (*asynq.Inspector, *redis.Client, int) {
	const prefix = "asynq:{default}:"
	const batch = 1000
	backlog := must(strconv.Atoi(os.Getenv("BACKLOG")))
	client := connect("?dial_timeout=90s&read_timeout=90s")
	inspector := asynq.NewInspectorFromRedisClient(client)
	task := must(asynq.NewClientFromRedisClient(client).Enqueue(asynq.NewTask("plain", make([]byte, 100)), asynq.ProcessIn(time.Hour)))
	for start := 0; start < backlog; start += batch {
		pipeline := client.Pipeline()
		members := make([]redis.Z, batch)
		for index := range members {
			id := fmt.Sprintf("%036d", start+index)
			pipeline.Copy(ctx, prefix+"t:"+task.ID, prefix+"t:"+id, 0, false)
			members[index] = redis.Z{Score: float64(task.NextProcessAt.Unix()), Member: id}
		}
		pipeline.ZAdd(ctx, prefix+"scheduled", members...)
		must(pipeline.Exec(ctx))
	}
	equal(inspector.DeleteTask("default", task.ID), nil)
	equal(storedTasks(client), backlog)
	return inspector, client, backlog
}

func storedTasks(client *redis.Client) int {
	return len(must(client.Keys(ctx, "asynq:*:t:*").Result()))
}

func asynqRunAll() {
	inspector, client, backlog := scheduleBacklog()
	equal(must(inspector.RunAllScheduledTasks("default")), backlog)
	equal(must(inspector.DeleteAllPendingTasks("default")), backlog)
	equal(storedTasks(client), 0)
}

func asynqArchiveAll() {
	inspector, _, backlog := scheduleBacklog()
	equal(must(inspector.ArchiveAllScheduledTasks("default")), backlog)
	// The archive keeps fewer than 10,000 tasks.
	equal(must(inspector.DeleteAllArchivedTasks("default")), min(backlog, 9999))
	equal(must(inspector.GetQueueInfo("default")).Size, 0)
}

func asynqDeleteQueue() {
	inspector, client, _ := scheduleBacklog()
	equal(inspector.DeleteQueue("default", true), nil)
	equal(storedTasks(client), 0)
}
