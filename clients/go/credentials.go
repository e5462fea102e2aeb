package kvfleet

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	tenantsPath    = "/api/v1/tenants/"
	reloadInterval = time.Second
	connectTimeout = 2 * time.Second
)

// connection is the endpoint, token and CA at one moment.
type connection struct {
	// origin is the scheme, host and port.
	origin string
	token  string
	// transport trusts one version of the CA.
	transport *http.Transport
}

// credentials follows the files of a client.
type credentials struct {
	// apiPath ends with /api/v1. It and the tenant never change.
	apiPath string
	tenant  string

	secretDir string
	tokenFile string
	caFile    string
	// caIsOptional selects the system's roots while caFile does not exist.
	caIsOptional bool

	mu       sync.Mutex
	current  connection
	ca       string
	loadedAt time.Time
}

func loadCredentials(settings config) (*credentials, error) {
	endpoint, err := parseEndpoint(settings.endpoint)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(settings.tokenFile, "eyJ") {
		return nil, invalid("the path of the token file is a token: pass it with WithToken or in KVFLEET_TOKEN")
	}

	prefix, tenant, _ := strings.Cut(endpoint.EscapedPath(), tenantsPath)
	c := &credentials{
		apiPath:   prefix + "/api/v1",
		tenant:    tenant,
		secretDir: settings.secretDir,
		tokenFile: settings.tokenFile,
		caFile:    settings.caFile,
		current:   connection{origin: origin(endpoint), transport: newTransport(nil)},
		loadedAt:  time.Now(),
	}
	if c.secretDir != "" && c.caFile == "" && settings.ca == nil {
		c.caFile = filepath.Join(c.secretDir, "ca.crt")
		c.caIsOptional = true
	}

	// The program may change its working directory. Symbolic links stay unresolved, because the kubelet replaces them.
	for _, path := range []*string{&c.secretDir, &c.tokenFile, &c.caFile} {
		if *path != "" {
			if *path, err = filepath.Abs(*path); err != nil {
				return nil, fmt.Errorf("kvfleet: %w", err)
			}
		}
	}

	if c.tokenFile != "" {
		err = c.loadToken()
	} else {
		err = c.setToken(settings.token)
	}
	if err != nil {
		return nil, fmt.Errorf("kvfleet: load the token: %w", err)
	}

	if c.caFile != "" {
		err = c.loadCA()
	} else if settings.ca != nil {
		err = c.setCA(string(settings.ca))
	}
	if err != nil && endpoint.Scheme == "https" {
		return nil, fmt.Errorf("kvfleet: load the CA: %w", err)
	}
	return c, nil
}

// get returns the connection settings, after reading the files again if they were read more than maxAge ago.
func (c *credentials) get(maxAge time.Duration) connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.loadedAt) < maxAge {
		return c.current
	}
	c.loadedAt = time.Now()

	// Errors are ignored: while a file is missing or invalid, its last valid content applies.
	if c.tokenFile != "" {
		_ = c.loadToken()
	}
	if c.caFile != "" {
		_ = c.loadCA()
	}
	if c.secretDir != "" {
		_ = c.loadOrigin()
	}
	return c.current
}

func (c *credentials) closeConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.transport.CloseIdleConnections()
}

func (c *credentials) loadOrigin() error {
	text, err := readEndpoint(c.secretDir)
	if err != nil {
		return err
	}

	endpoint, err := parseEndpoint(text)
	if err != nil {
		return err
	}
	c.current.origin = origin(endpoint)
	return nil
}

func (c *credentials) loadToken() error {
	text, err := readText(c.tokenFile)
	if err != nil {
		return err
	}
	return c.setToken(text)
}

func (c *credentials) setToken(text string) error {
	token := strings.TrimSpace(text)
	if token == "" {
		return errors.New("it is empty: set KVFLEET_TOKEN, or use WithToken or WithTokenFile")
	}
	if strings.ContainsFunc(token, unicode.IsControl) {
		return errors.New("it contains a line break or another control character: give it as one line")
	}

	c.current.token = token
	return nil
}

func (c *credentials) loadCA() error {
	text, err := readText(c.caFile)
	if c.caIsOptional && errors.Is(err, fs.ErrNotExist) {
		c.trust("", nil)
		return nil
	}
	if err != nil {
		return err
	}
	return c.setCA(text)
}

func (c *credentials) setCA(text string) error {
	if text != "" && text == c.ca {
		return nil
	}

	// A bundle that was copied from YAML may be indented.
	var pem bytes.Buffer
	for line := range strings.Lines(text) {
		pem.WriteString(strings.TrimSpace(line) + "\n")
	}

	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem.Bytes()) {
		return errors.New("it is not a bundle of PEM certificates: use the Secret's ca.crt, or data-ca.crt of `kvnode certs`")
	}
	c.trust(text, roots)
	return nil
}

// trust replaces the transport if the CA has changed. The old one closes each connection when its request ends.
func (c *credentials) trust(ca string, roots *x509.CertPool) {
	if ca == c.ca {
		return
	}
	c.ca = ca
	c.current.transport.CloseIdleConnections()
	c.current.transport = newTransport(roots)
}

// newTransport uses only HTTP/1.1, so that a Service spreads the requests over its members.
func newTransport(roots *x509.CertPool) *http.Transport {
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout: 10 * time.Second,
		MaxIdleConnsPerHost: 100,
		// A member closes an idle connection after 75 s. A write that races with that has an unknown outcome.
		IdleConnTimeout: time.Minute,
	}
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

func origin(endpoint *url.URL) string {
	return endpoint.Scheme + "://" + endpoint.Host
}

// readEndpoint prefers TLS. Only the absence of its file selects plain HTTP, never a failure to read it.
func readEndpoint(dir string) (string, error) {
	text, err := readText(filepath.Join(dir, "tlsEndpoint"))
	if errors.Is(err, fs.ErrNotExist) {
		return readText(filepath.Join(dir, "endpoint"))
	}
	return text, err
}

// readText reads a file in UTF-8, and removes its byte order mark.
func readText(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	if !utf8.Valid(data) || bytes.IndexByte(data, 0) >= 0 {
		return "", fmt.Errorf("%s is not UTF-8 text: save it as UTF-8", path)
	}
	return strings.TrimPrefix(string(data), "\ufeff"), nil
}
