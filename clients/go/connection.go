package kvfleet

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

const (
	tenantsPath    = "/api/v1/tenants/"
	connectTimeout = 2 * time.Second
	// maxElection is the time without a leader after which a member counts as cut off from the others.
	maxElection = 4 * time.Second
)

// connection is the endpoint, token and CA at one moment.
type connection struct {
	// apiURL ends with /api/v1.
	apiURL string
	token  string
	// The pools trust one version of the CA. Renewals have their own, so that other calls cannot delay them.
	calls    *pool
	renewals *pool
}

// pool is a transport, and its wrapper from [WithTransport].
type pool struct {
	base    *http.Transport
	wrapped http.RoundTripper
}

func (c connection) closeIdle() {
	c.calls.base.CloseIdleConnections()
	c.renewals.base.CloseIdleConnections()
}

// createPools uses only HTTP/1.1, so that a Service spreads the requests over its members.
func (c *credentials) createPools(roots *x509.CertPool) {
	create := func() *pool {
		base := &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
			TLSClientConfig:     &tls.Config{RootCAs: roots},
			TLSHandshakeTimeout: 10 * time.Second,
			MaxIdleConnsPerHost: 100,
			// A member closes an idle connection after 75 s. A write that races with that has an unknown outcome.
			IdleConnTimeout: time.Minute,
		}
		return &pool{base: base, wrapped: c.wrapTransport(base)}
	}

	c.current.calls = create()
	c.current.renewals = create()
}

// failOver drops the idle connections, which may lead to the same lost member, and selects the next endpoint.
// It ignores the late failure of an endpoint that the client has already left.
func (c *credentials) failOver(failed connection) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if failed.apiURL != c.current.apiURL {
		return
	}

	c.current.closeIdle()
	c.noLeaderUntil = time.Time{}
	next := slices.Index(c.apiURLs, failed.apiURL) + 1
	c.current.apiURL = c.apiURLs[next%len(c.apiURLs)]
}

// noteNoLeader records a no-leader or deadline-exceeded response, and reports whether such responses have outlasted an election.
// The client must not leave a member during an election, because the next endpoint may be the lost leader.
func (c *credentials) noteNoLeader(sentAt time.Time) (isCutOff bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sentAt.Sub(c.noLeaderUntil) > maxElection {
		c.noLeaderFrom = sentAt
	}

	c.noLeaderUntil = time.Now()
	return c.noLeaderUntil.Sub(c.noLeaderFrom) >= maxElection
}

// distrustsAll rereads the CA, and reports whether every endpoint has failed verification against its current content.
func (c *credentials) distrustsAll(failed []connection) bool {
	current := c.get(0)

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, apiURL := range c.apiURLs {
		if !slices.ContainsFunc(failed, func(f connection) bool { return f.apiURL == apiURL && f.calls == current.calls }) {
			return false
		}
	}
	return true
}

func (c *credentials) closeConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.closeIdle()
}

// parseEndpoints returns the distinct URLs of /api/v1, and the tenant as it appears in a path.
func parseEndpoints(texts []string) (apiURLs []string, tenant string, err error) {
	if len(texts) == 0 {
		return nil, "", invalid("the list of endpoints is empty: pass the tenant's URL")
	}

	for _, text := range texts {
		endpoint, err := parseEndpoint(text)
		if err != nil {
			return nil, "", err
		}

		prefix, named, _ := strings.Cut(endpoint.EscapedPath(), tenantsPath)
		if len(apiURLs) > 0 && (named != tenant || !strings.HasPrefix(apiURLs[0], endpoint.Scheme+":")) {
			return nil, "", invalid("the endpoints %q and %q need the same scheme and tenant", texts[0], text)
		}
		tenant = named
		if apiURL := endpoint.Scheme + "://" + endpoint.Host + prefix + "/api/v1"; !slices.Contains(apiURLs, apiURL) {
			apiURLs = append(apiURLs, apiURL)
		}
	}
	return apiURLs, tenant, nil
}

func parseEndpoint(text string) (*url.URL, error) {
	text = strings.TrimRight(strings.TrimSpace(text), "/")
	if strings.HasPrefix(text, "eyJ") {
		return nil, invalid("the endpoint is a token: pass the tenant's URL")
	}

	endpoint, err := url.Parse(text)
	if err == nil && (endpoint.Scheme == "http" || endpoint.Scheme == "https") && endpoint.Host != "" && endpoint.RawQuery == "" {
		if _, tenant, _ := strings.Cut(endpoint.Path, tenantsPath); tenant != "" && !strings.Contains(tenant, "/") {
			return endpoint, nil
		}
	}
	return nil, invalid("the endpoint %q is not a URL like http://prod.storage.svc:8080/api/v1/tenants/acme", text)
}
