package tests

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	kvfleet "kvfleet.invalid/kvfleet.git/clients/go"
)

// faultClient has the settings of a client behind fault_proxy.py.
type faultClient struct {
	Timeout, Retries json.Number
	Endpoints        []string
}

func (f faultClient) connect(t *testing.T, tenant string) *kvfleet.Client {
	setFault("none")
	opts := []kvfleet.ClientOption{kvfleet.WithToken(setup.Tokens[tenant])}
	if f.Timeout != "" {
		opts = append(opts, kvfleet.WithTimeout(seconds(f.Timeout)))
	}
	if f.Retries != "" {
		opts = append(opts, kvfleet.WithRetries(seconds(f.Retries)))
	}
	if f.Endpoints == nil {
		f.Endpoints = []string{"proxy"}
	}

	endpoints := each(f.Endpoints, func(name string) string { return endpoint(setup.Proxies[name], tenant) })
	client := must(kvfleet.FromEndpoints(endpoints, opts...))
	t.Cleanup(func() { client.Close() })
	return client
}

func setFault(name string) {
	resp := must(http.Post(setup.Proxies["proxy"]+"/fault/"+name, "", nil))
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		panic(resp.Status)
	}
}

func (s *session) callCopies(ctx context.Context, client *kvfleet.Client, step step) {
	var copies sync.WaitGroup
	for number := range step.Copies {
		share := func(total json.Number) time.Duration {
			return seconds(total) * time.Duration(number) / time.Duration(step.Copies)
		}

		copies.Go(func() {
			time.Sleep(share(step.StartWithin))
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			if step.CancelWithin != "" {
				time.AfterFunc(share(step.CancelWithin), cancel)
			}
			_, _ = s.call(ctx, client, step.Call, fill(step.With, object{"copy": strconv.Itoa(number)}).(object), step.Key)
		})
	}
	copies.Wait()
}
