package kvfleet

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// An Option modifies one call or operation. If it does not apply to that call, the call fails with [ErrInvalidArgument].
type Option struct {
	name  string
	apply func(*options)
}

// The names of the options that several calls accept.
var (
	conditionOptions = []string{"IfRevision", "IfExists", "IfAbsent", "WithTimestamp"}
	requestOptions   = []string{"WithAckAll", "WithIdempotencyKey"}
	batchOptions     = []string{"If"}
	recordOptions    = []string{"WithTTL", "WithMeta", "WithContentType", "WithKind"}
	counterOptions   = []string{"WithTTL", "WithMin", "WithMax"}
	pushOptions      = []string{"WithTTL", "AtHead"}
	popOptions       = []string{"WithTTL", "AtHead", "WithCount"}
	readOptions      = []string{"WithConsistency", "WithMaxStaleness", "WithMinRevision"}
	rangeOptions     = []string{"WithStart", "WithEnd", "WithStartAfter"}
	scanOptions      = []string{"WithReverse", "WithPageSize", "WithPageBytes", "WithKeysOnly"}
)

type options struct {
	// query has the options that are always a parameter.
	query url.Values
	err   error

	ttl            *time.Duration
	meta           map[string]string
	contentType    string
	kind           Kind
	ifRevision     *uint64
	ifExists       bool
	timestamp      *int64
	idempotencyKey string
	min, max       *int64
	end            string
	count          *int
	patchType      string
	patch          []byte
	since          *uint64
	initial        bool
	exactKey       bool
	holder         *string
	conditions     []Condition
}

// collect applies the options of a call. Its error is in options.err.
func collect(call string, given []Option, accepted ...[]string) *options {
	o := &options{query: url.Values{}}
	for _, option := range given {
		if option.apply == nil {
			continue
		}
		if !slices.ContainsFunc(accepted, func(names []string) bool { return slices.Contains(names, option.name) }) {
			o.fail(invalid("%s does not accept %s; it accepts %s", call, option.name, strings.Join(slices.Concat(accepted...), ", ")))
			continue
		}
		option.apply(o)
	}

	if o.ifExists && o.ifRevision != nil {
		o.fail(invalid("%s accepts only one of IfRevision, IfAbsent and IfExists", call))
	}
	return o
}

func (o *options) fail(err error) {
	o.err = errors.Join(o.err, err)
}

// applyTo adds the parameters, the condition and the idempotency key to a request. It returns the error of any invalid option.
func (o *options) applyTo(r *request) error {
	maps.Copy(r.query, o.query)
	if o.timestamp != nil {
		r.query.Set("timestamp", strconv.FormatInt(*o.timestamp, 10))
	}
	if o.ifRevision != nil {
		r.header.Set("KV-If-Revision", formatRevision(*o.ifRevision))
	}
	if o.ifExists {
		r.header.Set("If-Match", "*")
	}
	if o.idempotencyKey != "" {
		r.header.Set(idempotencyHeader, strconv.Quote(o.idempotencyKey))
	}
	return o.err
}

func parameter(option, name, value string) Option {
	return Option{option, func(o *options) { o.query.Set(name, value) }}
}

// WithTTL makes a record expire after one second to ten years. 0 means no expiry, which a lock rejects.
// Without it, a put or a new record gets the tenant's default, and other writes keep the expiry.
func WithTTL(ttl time.Duration) Option {
	return Option{"WithTTL", func(o *options) { o.ttl = &ttl }}
}

// WithMeta sets metadata. Names are stored in lower case. In an update or patch, an empty value removes its entry.
func WithMeta(meta map[string]string) Option {
	return Option{"WithMeta", func(o *options) {
		o.meta = make(map[string]string, len(meta))
		for name, text := range meta {
			o.fail(checkUTF8("metadata", name, text))
			o.meta[strings.ToLower(name)] = text
		}
		if len(o.meta) < len(meta) {
			o.fail(invalid("two names in WithMeta differ only in case: write names in lower case"))
		}
	}}
}

// WithContentType sets the media type of a value. In a put, it also selects the kind: text/* is a string, and application/json is JSON.
func WithContentType(mediaType string) Option {
	return Option{"WithContentType", func(o *options) {
		if strings.ContainsFunc(mediaType, unicode.IsControl) {
			o.fail(invalid("the media type %q contains a control character", mediaType))
		}
		o.contentType = mediaType
	}}
}

// WithKind overrides the kind of a value. For example, Text("5") with [KindCounter] sets a counter.
func WithKind(kind Kind) Option {
	return Option{"WithKind", func(o *options) { o.kind = kind }}
}

// IfRevision applies a write only if the record has this revision, where 0 means absent.
// Otherwise the write fails with [ErrPreconditionFailed].
func IfRevision(revision uint64) Option {
	return Option{"IfRevision", func(o *options) { o.ifRevision = &revision }}
}

// IfAbsent applies a write only if the record does not exist. It equals IfRevision(0).
func IfAbsent() Option {
	return Option{"IfAbsent", IfRevision(0).apply}
}

// IfExists applies a write only if the record exists.
func IfExists() Option {
	return Option{"IfExists", func(o *options) { o.ifExists = true }}
}

// WithTimestamp makes the latest write win. An older write fails with the code stale-timestamp.
func WithTimestamp(timestamp time.Time) Option {
	milliseconds := timestamp.UnixMilli()
	return Option{"WithTimestamp", func(o *options) { o.timestamp = &milliseconds }}
}

// WithAckAll waits until every voter has applied a write, instead of a majority.
func WithAckAll() Option { return parameter("WithAckAll", "ack", "all") }

// WithIdempotencyKey applies a write at most once, also across restarts of the program. A repeated call returns the first result.
// The key has 1 to 255 visible ASCII characters.
func WithIdempotencyKey(key string) Option {
	return Option{"WithIdempotencyKey", func(o *options) {
		if key == "" || len(key) > 255 || strings.ContainsFunc(key, func(r rune) bool { return r < ' ' || r > '~' }) {
			o.fail(invalid("an idempotency key needs 1 to 255 visible ASCII characters"))
		}
		o.idempotencyKey = key
	}}
}

// WithMin makes an add fail with [ErrOutOfBounds] if the sum would be below the bound.
func WithMin(bound int64) Option {
	return Option{"WithMin", func(o *options) { o.min = &bound }}
}

// WithMax makes an add fail with [ErrOutOfBounds] if the sum would be above the bound.
func WithMax(bound int64) Option {
	return Option{"WithMax", func(o *options) { o.max = &bound }}
}

// AtHead pushes or pops at the head of a list, instead of its tail.
func AtHead() Option {
	return Option{"AtHead", func(o *options) { o.end = "head" }}
}

// WithCount pops up to this many elements, instead of one. The maximum is 1,000.
func WithCount(count int) Option {
	return Option{"WithCount", func(o *options) { o.count = &count }}
}

// Consistency is the freshness that a read needs.
type Consistency string

const (
	// Linearizable sees every acknowledged write. It is the default, unless the tenant has chosen Leader.
	Linearizable Consistency = "linearizable"
	// Leader sees the same while clocks run normally, and saves a round trip.
	Leader Consistency = "leader"
	// Bounded may miss the writes of the last 5 seconds, or of [WithMaxStaleness].
	Bounded Consistency = "bounded"
	// Any sees what the member has applied, and works without a leader.
	Any Consistency = "any"
)

// WithConsistency sets the consistency of a read.
func WithConsistency(level Consistency) Option {
	return parameter("WithConsistency", "consistency", string(level))
}

// WithMaxStaleness sets the maximum lag of a [Bounded] read.
func WithMaxStaleness(lag time.Duration) Option {
	return parameter("WithMaxStaleness", "max_staleness", formatDuration(lag))
}

// WithMinRevision makes a [Bounded] or [Any] read wait until the member has this revision, such as that of your own write.
func WithMinRevision(revision uint64) Option {
	return parameter("WithMinRevision", "min_revision", formatRevision(revision))
}
