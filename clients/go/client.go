package kvfleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// Client accesses one tenant. It is safe for concurrent use.
type Client struct {
	config      config
	credentials *credentials
	slots       slotPool
	lockQueues  lockQueues

	// closed is cancelled by Close.
	closed context.Context
	close  context.CancelFunc
	// mu orders the start of a task before Close.
	mu sync.RWMutex
	// tasks counts the goroutines of locks and mirrors.
	tasks sync.WaitGroup
}

type config struct {
	endpoints          []string
	secretDir          string
	token              string
	tokenFile          string
	ca                 []byte
	caFile             string
	retryWindow        time.Duration
	timeout            time.Duration
	unreachableTimeout time.Duration
	logger             *slog.Logger
	wrapTransport      func(*http.Transport) http.RoundTripper
}

// A ClientOption configures a [Client]. It overrides the setting of the Secret or the environment.
type ClientOption func(*config)

// WithToken sets a fixed token.
func WithToken(token string) ClientOption {
	return func(c *config) {
		c.token = token
		c.tokenFile = ""
	}
}

// WithTokenFile reads the token from a file, such as a projected ServiceAccount token.
// The client rereads the file every second while in use, and after a 401. While it is missing or empty, the last token applies.
func WithTokenFile(path string) ClientOption {
	return func(c *config) { c.tokenFile = path }
}

// WithCA trusts only these PEM certificates, instead of the system's roots.
func WithCA(pem []byte) ClientOption {
	return func(c *config) {
		// An empty bundle must be an error, and not select the system's roots.
		c.ca = append([]byte{}, pem...)
		c.caFile = ""
	}
}

// WithCAFile trusts only the PEM certificates in a file.
// The client rereads the file every second while in use, and after a failed verification. While it is invalid, the last content applies.
func WithCAFile(path string) ClientOption {
	return func(c *config) { c.caFile = path }
}

// WithRetries sets for how long a failed call is retried. The default is 30 seconds, and 0 disables retries.
// The server applies a retried write once, and returns its first result. Watches, feeds, mirrors and locks always retry.
func WithRetries(window time.Duration) ClientOption {
	return func(c *config) { c.retryWindow = window }
}

// WithTimeout sets for how long the server may work on one attempt. The default is 5 seconds, and the maximum is set by the cluster.
// The client abandons an attempt that makes no progress for one second longer.
func WithTimeout(timeout time.Duration) ClientOption {
	return func(c *config) { c.timeout = timeout }
}

// WithLogger sets the logger for failures that no call returns, such as those of a lock's renewal. The default is [slog.Default].
func WithLogger(logger *slog.Logger) ClientOption {
	return func(c *config) { c.logger = logger }
}

// WithTransport lets wrap adjust or wrap each transport that the client creates, for example to set a dialer or to trace requests.
// The result must send every request through base, and keep the request's context.
func WithTransport(wrap func(base *http.Transport) http.RoundTripper) ClientOption {
	return func(c *config) { c.wrapTransport = wrap }
}

// WithUnreachableTimeout sets for how long watches, feeds and waits for a lock tolerate failures, before they return [ErrUnreachable].
// The default is 30 seconds.
func WithUnreachableTimeout(timeout time.Duration) ClientOption {
	return func(c *config) { c.unreachableTimeout = timeout }
}

// New returns a client for an endpoint such as https://prod.storage.svc:8080/api/v1/tenants/acme. It does not connect yet.
func New(endpoint string, opts ...ClientOption) (*Client, error) {
	return FromEndpoints([]string{endpoint}, opts...)
}

// FromEndpoints is like [New] for the endpoints of one tenant on several members. The client uses one until it fails, and then the next.
func FromEndpoints(endpoints []string, opts ...ClientOption) (*Client, error) {
	return newClient(config{endpoints: endpoints}, opts)
}

// FromSecret returns a client for the credentials Secret that is mounted at dir.
// It reads the files tlsEndpoint (or else endpoint), token and the optional ca.crt, and follows their changes.
func FromSecret(dir string, opts ...ClientOption) (*Client, error) {
	endpoint, err := readEndpoint(dir)
	if err != nil {
		return nil, fmt.Errorf("kvfleet: read the mounted Secret: %w", err)
	}
	return newClient(config{endpoints: []string{endpoint}, secretDir: cmp.Or(dir, "."), tokenFile: filepath.Join(dir, "token")}, opts)
}

// FromEnv returns a client for KVFLEET_TLS_ENDPOINT (or else KVFLEET_ENDPOINT) and KVFLEET_TOKEN (or else KVFLEET_TOKEN_FILE).
// Commas separate several endpoints. The optional KVFLEET_CA is a path or PEM text.
func FromEnv(opts ...ClientOption) (*Client, error) {
	variable := func(name string) string { return strings.TrimSpace(os.Getenv("KVFLEET_" + name)) }

	endpoints := cmp.Or(variable("TLS_ENDPOINT"), variable("ENDPOINT"))
	if endpoints == "" {
		return nil, errors.New("kvfleet: set KVFLEET_ENDPOINT to the endpoint in the Tenant's Secret")
	}

	base := config{endpoints: strings.Split(endpoints, ","), token: variable("TOKEN")}
	if base.token == "" {
		base.tokenFile = variable("TOKEN_FILE")
	}
	if ca := variable("CA"); strings.Contains(ca, "-----BEGIN") {
		base.ca = []byte(ca)
	} else {
		base.caFile = ca
	}

	return newClient(base, opts)
}

func newClient(settings config, opts []ClientOption) (*Client, error) {
	settings.retryWindow = 30 * time.Second
	settings.unreachableTimeout = 30 * time.Second
	settings.wrapTransport = func(base *http.Transport) http.RoundTripper { return base }
	for _, apply := range opts {
		apply(&settings)
	}
	if settings.timeout < 0 {
		return nil, invalid("WithTimeout is %v: use a positive duration", settings.timeout)
	}

	loaded, err := loadCredentials(settings)
	if err != nil {
		return nil, err
	}

	closed, cancel := context.WithCancel(context.Background())
	client := &Client{config: settings, credentials: loaded, closed: closed, close: cancel}
	client.lockQueues.byKey = map[string]*lockQueue{}
	return client, nil
}

// Close ends all calls, watches, feeds and mirrors with [ErrClosed], closes the connections, and waits for the client's goroutines.
//
// A lock that is still held is lost. Its record stays until it expires, because its holder may still be working.
// Close may be called several times, and always returns nil.
func (c *Client) Close() error {
	c.mu.Lock()
	c.close()
	c.mu.Unlock()

	c.tasks.Wait()
	c.credentials.closeConnections()
	return nil
}

// startTask runs work in a goroutine that Close waits for. It fails if the client is closed.
func (c *Client) startTask(work func()) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.closed.Err() != nil {
		return causedBy(ErrClosed)
	}

	c.tasks.Go(work)
	return nil
}

func (c *Client) warn(ctx context.Context, message, key string, err error) {
	cmp.Or(c.config.logger, slog.Default()).WarnContext(ctx, "kvfleet: "+message, "key", key, "error", err)
}

// interruption returns the reason why a call must end now, or nil. It matches both the context's error and its cause.
func (c *Client) interruption(ctx context.Context) error {
	if c.closed.Err() != nil {
		return ErrClosed
	}

	err := ctx.Err()
	if cause := context.Cause(ctx); err != nil && cause != err {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// sleep waits for the delay, and returns an error if the call is interrupted.
func (c *Client) sleep(ctx context.Context, delay time.Duration) error {
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
	case <-c.closed.Done():
	}
	return c.interrupted(ctx)
}

// interrupted returns the error for a call that must end now, or nil.
func (c *Client) interrupted(ctx context.Context) error {
	if reason := c.interruption(ctx); reason != nil {
		return causedBy(reason)
	}
	return nil
}
