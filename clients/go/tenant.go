package kvfleet

import (
	"context"
	"net/http"
	"time"
)

// Gauge is a used amount and its quota.
type Gauge struct {
	Used int64 `json:"used"`
	// Provisioned is 0 for an amount without a quota.
	Provisioned int64 `json:"provisioned"`
}

// Usage is the result of [Client.Usage].
type Usage struct {
	// Storage counts the bytes of keys, values and metadata.
	Storage Gauge `json:"storage"`
	Keys    Gauge `json:"keys"`
	// History and Tombstones count bytes outside the quota.
	History    Gauge `json:"history"`
	Tombstones Gauge `json:"tombstones"`
	// Limits has the tenant's limits under their names in the REST API, such as maxValueSize.
	Limits map[string]any `json:"limits"`
	// Consistency is the level of a read that names none.
	Consistency Consistency `json:"consistency"`
}

// Usage returns the tenant's usage and limits.
func (c *Client) Usage(ctx context.Context) (Usage, error) {
	var usage Usage
	err := c.call(ctx, newRead(http.MethodGet, "usage"), &usage)
	return usage, err
}

// Rule allows the scopes read, write or both on a key prefix.
type Rule struct {
	Scopes []string `json:"scopes"`
	Prefix string   `json:"prefix"`
}

// Identity is the result of [Client.Whoami].
type Identity struct {
	Cluster string `json:"cluster"`
	Tenant  string `json:"tenant"`
	// Subject is the credential, such as tenant or grant:web.
	Subject string `json:"subject"`
	Admin   bool   `json:"admin"`
	// Scope has the scopes that apply to every key.
	Scope []string `json:"scope"`
	Rules []Rule   `json:"rules"`
	// ExpiresAt is zero if the token does not expire.
	ExpiresAt time.Time `json:"expires_at"`
}

// Whoami returns the identity and permissions of the client's token.
func (c *Client) Whoami(ctx context.Context) (Identity, error) {
	// A ServiceAccount token names no tenant.
	r := newRead(http.MethodGet, "/whoami")
	if tenant := c.credentials.tenant; tenant != "@me" {
		r.query.Set("tenant", tenant)
	}

	var identity Identity
	err := c.call(ctx, r, &identity)
	return identity, err
}
