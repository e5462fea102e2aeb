package kvfleet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"time"
)

const (
	timeoutHeader     = "KV-Timeout"
	idempotencyHeader = "Idempotency-Key"
	sequenceHeader    = "KV-Sequence"
	jsonType          = "application/json"
)

// A proxy that compresses a response makes its tag weak (nginx), or appends the coding (Apache, Caddy).
var entityTag = regexp.MustCompile(`^(?:W/)?"([1-9][0-9]*)(?:-(?:gzip|zstd|br|deflate))?"$`)

type request struct {
	method string
	// resource is relative to the tenant's endpoint. With a leading slash, it is relative to /api/v1.
	resource string
	query    url.Values
	header   http.Header
	body     []byte
	isWrite  bool
	// isRenewal selects the connections that are reserved for keeping locks.
	isRenewal bool
	// isStream leaves the body of a successful response unread.
	isStream bool
	// ignoresTimeout is set once the cluster has rejected KV-Timeout as too long. The cluster's own limit is then shorter.
	ignoresTimeout bool
	// mayBeApplied is set once a copy of this write was sent whose outcome is unknown.
	mayBeApplied bool
	// untrusted has the connections of the latest consecutive attempts that failed certificate verification.
	untrusted []connection
	// retriesUntrusted keeps the request going even if every endpoint has failed certificate verification.
	retriesUntrusted bool
}

type response struct {
	status  int
	header  http.Header
	body    []byte
	isWrite bool
	// stream replaces body for a request with isStream. The caller must close it.
	stream *exchange
}

func newRead(method, resource string) *request {
	return &request{method: method, resource: resource, query: url.Values{}, header: http.Header{}}
}

func newWrite(method, resource string) *request {
	r := newRead(method, resource)
	r.isWrite = true
	return r
}

// withKey sends the key as a parameter, because proxies may normalize a path.
func (r *request) withKey(key string) *request {
	r.query.Set("key", key)
	return r
}

func (r *request) setJSON(body any) (err error) {
	r.header.Set("Content-Type", jsonType)
	r.body, err = encodeJSON(body)
	return err
}

// encodeJSON does not escape HTML, because the quota counts the bytes as they are sent.
func encodeJSON(value any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return nil, invalid("%w", err)
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

func (r *response) decode(target any) error {
	if err := json.Unmarshal(r.body, target); err != nil {
		return r.unexpected("the body is not the expected JSON: " + err.Error())
	}
	return nil
}

// recordRevision returns the revision in ETag. The KV-Revision of a read is the member's revision instead.
func (r *response) recordRevision() (uint64, error) {
	if match := entityTag.FindStringSubmatch(r.header.Get("ETag")); match != nil {
		if revision, err := strconv.ParseUint(match[1], 10, 64); err == nil {
			return revision, nil
		}
	}
	return 0, r.changedHeader("ETag")
}

// writeRevision returns the revision that a write took.
func (r *response) writeRevision() (uint64, error) {
	revision, err := strconv.ParseUint(r.header.Get("KV-Revision"), 10, 64)
	if err != nil {
		return 0, r.changedHeader("KV-Revision")
	}
	return revision, nil
}

func (r *response) changedHeader(name string) error {
	return r.unexpected(fmt.Sprintf("the header %s is %.60q; a proxy must pass it on unchanged", name, r.header.Get(name)))
}

// formatDuration rounds away from zero, because a TTL of 0 means no expiry.
func formatDuration(d time.Duration) string {
	milliseconds := d.Milliseconds()
	if rest := d % time.Millisecond; rest > 0 {
		milliseconds++
	} else if rest < 0 {
		milliseconds--
	}
	return strconv.FormatInt(milliseconds, 10) + "ms"
}

func formatRevision(revision uint64) string {
	return strconv.FormatUint(revision, 10)
}
