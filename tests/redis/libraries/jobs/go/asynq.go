package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hibiken/asynq"
)

// echo stores the payload as the result. A flaky task fails once, and a broken one always.
func echo(ctx context.Context, task *asynq.Task) error {
	retries, _ := asynq.GetRetryCount(ctx)
	if task.Type() == "broken" || task.Type() == "flaky" && retries == 0 {
		return errors.New("planned")
	}
	_, err := task.ResultWriter().Write(task.Payload())
	return err
}

func asynqTasks() {
	const backlog = 200
	const queue = "default"
	options := must(asynq.ParseRedisURI(os.Getenv("REDIS_URL"))).(asynq.RedisClientOpt)
	options.DialTimeout, options.ReadTimeout = 90*time.Second, 90*time.Second
	client := asynq.NewClient(options)
	inspector := asynq.NewInspector(options)
	task := func(kind, id string) *asynq.Task {
		return asynq.NewTask(kind, []byte(id), asynq.TaskID(id), asynq.MaxRetry(1), asynq.Retention(time.Hour))
	}
	for number := range backlog {
		must(client.Enqueue(task("plain", fmt.Sprint(number))))
	}
	must(client.Enqueue(task("flaky", "flaky")))
	must(client.Enqueue(task("broken", "broken")))
	must(client.Enqueue(task("plain", "soon"), asynq.ProcessIn(time.Second)))
	must(client.Enqueue(task("plain", "later"), asynq.ProcessIn(time.Hour), asynq.Unique(time.Hour)))
	_, err := client.Enqueue(task("plain", "later"), asynq.Unique(time.Hour))
	equal(errors.Is(err, asynq.ErrDuplicateTask), true)
	info := must(inspector.GetQueueInfo(queue))
	equal([2]int{info.Pending, info.Scheduled}, [2]int{backlog + 2, 2})
	// The hash of a task has more than 50 bytes.
	equal(info.MemoryUsage > 50*backlog, true)

	server := asynq.NewServer(options, asynq.Config{
		Concurrency:              4,
		DelayedTaskCheckInterval: 100 * time.Millisecond,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return 0 },
	})
	equal(server.Start(asynq.HandlerFunc(echo)), nil)
	for info.Completed+info.Archived < backlog+3 {
		time.Sleep(100 * time.Millisecond)
		info = must(inspector.GetQueueInfo(queue))
	}
	equal(len(must(inspector.Servers())), 1)
	server.Shutdown()
	equal([4]int{info.Pending, info.Scheduled, info.ProcessedTotal, info.FailedTotal}, [4]int{0, 1, backlog + 5, 3})
	completed := must(inspector.ListCompletedTasks(queue, asynq.PageSize(2*backlog)))
	equal(len(completed), backlog+2)
	for _, one := range completed {
		equal(string(one.Result), one.ID)
	}
	equal(must(inspector.GetTaskInfo(queue, "broken")).LastErr, "planned")
	equal(must(inspector.RunAllArchivedTasks(queue)), 1)
	equal(must(inspector.DeleteAllCompletedTasks(queue)), backlog+2)
	equal(inspector.DeleteQueue(queue, true), nil)
	equal(len(must(inspector.Queues())), 0)
}
