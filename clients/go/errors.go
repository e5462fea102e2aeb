package kvfleet

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// Code is an error code of the server. Each code is also a target for [errors.Is], such as kvfleet.Code("rate-limited").
type Code string

func (c Code) Error() string { return string(c) }

// The codes that programs test most often.
const (
	ErrNotFound           Code = "key-not-found"
	ErrExists             Code = "key-exists"
	ErrPreconditionFailed Code = "precondition-failed"
	ErrOutOfBounds        Code = "out-of-bounds"
	ErrKindMismatch       Code = "kind-mismatch"
	ErrCompacted          Code = "revision-compacted"
)

const (
	errKeyQuota     Code = "key-count-exceeded"
	errStorageQuota Code = "storage-quota-exceeded"
	errNoLeader     Code = "no-leader"
)

var (
	// ErrInvalidArgument means that the client rejected an argument, and sent nothing.
	ErrInvalidArgument = errors.New("kvfleet: invalid argument")
	// ErrUnreachable means that a connection failed or timed out, or that the server stayed unavailable for a watch, feed, mirror or lock.
	ErrUnreachable = errors.New("the server is unreachable")
	// ErrUnexpectedResponse means that the response is not from kvfleet, or that a proxy changed it.
	ErrUnexpectedResponse = errors.New("unexpected response")
	// ErrOutcomeUnknown matches a failed write that may have taken effect, or may still do so.
	ErrOutcomeUnknown = errors.New("the write may have taken effect")
	// ErrClosed means that the client is closed.
	ErrClosed = errors.New("the client is closed")
)

// Error is a failed request. Code is empty unless the server rejected the request.
type Error struct {
	Code Code `json:"code"`
	// Status is the HTTP status, or 0 without a response.
	Status int `json:"status"`
	// Detail describes the error and its remedy for people.
	Detail string `json:"detail"`
	// Retryable reports whether the same request may succeed later. Check OutcomeUnknown before you repeat a write.
	Retryable bool `json:"retryable"`
	// RetryAfter is the delay that the server asks for, or 0.
	RetryAfter time.Duration `json:"-"`
	// OutcomeUnknown reports that a write may have taken effect. It is false for reads.
	OutcomeUnknown bool `json:"-"`
	// Pointer names the invalid part of the request: a parameter, a header, or a JSON pointer such as /ops/3.
	Pointer string `json:"pointer"`
	// CurrentRevision is the record's revision after a failed condition, or 0 if it is absent.
	// After a timeout of [WithAckAll], a value above 0 is the revision of the committed write.
	CurrentRevision uint64 `json:"current_revision"`
	// CurrentTimestamp is the stored timestamp in Unix milliseconds, with the code stale-timestamp.
	CurrentTimestamp int64 `json:"current_timestamp"`
	// OldestRevision is the start of the history, with [ErrCompacted].
	OldestRevision uint64 `json:"oldest_revision"`
	// Limit is the exceeded limit, in its own unit.
	Limit uint64 `json:"limit"`
	// TraceID identifies the request in the member's log.
	TraceID string `json:"trace_id"`

	cause error
	// endsStream is set if the error is the last event of a stream.
	endsStream bool
}

func (e *Error) Error() string {
	text := "kvfleet: " + e.Detail
	if e.Code != "" {
		text += " (" + string(e.Code) + ")"
	}
	if e.OutcomeUnknown && e.CurrentRevision == 0 {
		text += "; the write may have taken effect: read before you repeat it"
	}
	return text
}

// Unwrap returns the cause, such as the error of the connection or of the context.
func (e *Error) Unwrap() error { return e.cause }

// Is matches the error's [Code], and [ErrOutcomeUnknown].
func (e *Error) Is(target error) bool {
	if target == ErrOutcomeUnknown {
		return e.OutcomeUnknown
	}
	return e.Code != "" && target == e.Code
}

// isTransient reports whether a read that failed in this way may succeed soon.
func isTransient(err error) bool {
	switch details(err).Status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return errors.Is(err, ErrUnreachable)
}

// details returns the Error in err, or an empty one.
func details(err error) *Error {
	if found, ok := errors.AsType[*Error](err); ok {
		return found
	}
	return &Error{}
}

func invalid(format string, arguments ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalidArgument, fmt.Errorf(format, arguments...))
}

func causedBy(cause error) *Error {
	return &Error{Detail: cause.Error(), cause: cause}
}

// unexpected returns the error for a response that the client cannot use.
func (r *response) unexpected(reason string) *Error {
	err := causedBy(fmt.Errorf("%w %d: %s", ErrUnexpectedResponse, r.status, reason))
	err.Status = r.status
	err.Retryable = r.status >= 500 || r.status == http.StatusTooManyRequests
	err.OutcomeUnknown = r.isWrite && (r.status < 400 || r.status >= 500)
	return err
}

// rejection returns the error for a status of 300 or more.
func (r *response) rejection() *Error {
	var problem struct {
		Error
		Outcome string `json:"outcome"`
	}
	err := &problem.Error

	switch {
	case json.Unmarshal(r.body, &problem) == nil && problem.Code != "" && problem.Status != 0:
		err.OutcomeUnknown = r.isWrite && err.Status >= 500 && problem.Outcome != "not-applied"
	case r.status == http.StatusRequestEntityTooLarge:
		err = r.unexpected("a proxy rejected the size of the body; raise its limit (nginx: client_max_body_size), or send less at once")
	default:
		err = r.unexpected(fmt.Sprintf("%.200q", r.body))
	}

	if seconds, parseErr := strconv.ParseUint(r.header.Get("Retry-After"), 10, 31); parseErr == nil {
		err.RetryAfter = time.Duration(seconds) * time.Second
	}
	return err
}
