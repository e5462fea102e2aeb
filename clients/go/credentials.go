package kvfleet

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"
)

const reloadInterval = time.Second

// credentials follows the files of a client.
type credentials struct {
	tenant        string
	wrapTransport func(*http.Transport) http.RoundTripper

	secretDir string
	tokenFile string
	caFile    string
	// caIsOptional selects the system's roots while caFile does not exist.
	caIsOptional bool

	mu       sync.Mutex
	apiURLs  []string
	current  connection
	ca       string
	loadedAt time.Time
	// noLeaderFrom and noLeaderUntil span the latest series of no-leader responses.
	noLeaderFrom, noLeaderUntil time.Time
}

func loadCredentials(settings config) (*credentials, error) {
	apiURLs, tenant, err := parseEndpoints(settings.endpoints)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(settings.tokenFile, "eyJ") {
		return nil, invalid("the path of the token file is a token: pass it with WithToken or in KVFLEET_TOKEN")
	}

	c := &credentials{
		tenant:        tenant,
		wrapTransport: settings.wrapTransport,
		secretDir:     settings.secretDir,
		tokenFile:     settings.tokenFile,
		caFile:        settings.caFile,
		apiURLs:       apiURLs,
		current:       connection{apiURL: apiURLs[0]},
		loadedAt:      time.Now(),
	}
	c.createPools(nil)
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
	if err != nil && strings.HasPrefix(apiURLs[0], "https:") {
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
		_ = c.loadEndpoint()
	}
	return c.current
}

// loadEndpoint follows a change of the Secret's address. The client keeps its tenant.
func (c *credentials) loadEndpoint() error {
	text, err := readEndpoint(c.secretDir)
	if err != nil {
		return err
	}

	apiURLs, _, err := parseEndpoints([]string{text})
	if err != nil {
		return err
	}
	c.apiURLs = apiURLs
	c.current.apiURL = apiURLs[0]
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

// trust replaces the pools if the CA has changed. The old ones close each connection when its request ends.
func (c *credentials) trust(ca string, roots *x509.CertPool) {
	if ca == c.ca {
		return
	}
	c.ca = ca
	c.current.closeIdle()
	c.createPools(roots)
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
