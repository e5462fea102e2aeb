package kvfleet

import (
	"context"
	"iter"
	"net/http"
	"strconv"
)

// WithStart limits a scan to the keys from this one, inclusive.
func WithStart(key string) Option { return parameter("WithStart", "start", key) }

// WithEnd limits a scan to the keys below this one.
func WithEnd(key string) Option { return parameter("WithEnd", "end", key) }

// WithStartAfter limits a scan to the keys after this one, in the order of the scan.
func WithStartAfter(key string) Option { return parameter("WithStartAfter", "start_after", key) }

// WithReverse scans in descending order.
func WithReverse() Option { return parameter("WithReverse", "reverse", "true") }

// WithKeysOnly omits values and metadata from a scan.
func WithKeysOnly() Option { return parameter("WithKeysOnly", "keys_only", "true") }

// WithPageSize sets the number of records in a page: 100 by default, and at most 1,000.
func WithPageSize(records int) Option {
	return parameter("WithPageSize", "limit", strconv.Itoa(records))
}

// WithPageBytes sets the stored bytes in a page: 1 MiB by default, and at most 8 MiB. The first record may exceed it.
func WithPageBytes(size int) Option {
	return parameter("WithPageBytes", "max_bytes", strconv.Itoa(size))
}

// WithDelimiter lists keys like a directory. Keys that have the delimiter after the prefix are grouped in [Page.Prefixes].
func WithDelimiter(delimiter string) Option {
	return parameter("WithDelimiter", "delimiter", delimiter)
}

// WithCursor continues a scan after the page that had this cursor. An empty cursor starts at the beginning.
func WithCursor(cursor string) Option {
	if cursor == "" {
		return Option{}
	}
	return parameter("WithCursor", "cursor", cursor)
}

// Page is the result of [Client.ScanPage].
type Page struct {
	Records  []Record
	Prefixes []string
	// Cursor is empty in the last page. A page without records may still have one.
	Cursor   string
	Revision uint64
}

// Scan iterates over the records with a prefix, in the byte order of their keys. An error ends the iteration.
// It reads one page at a time, and two pages may reflect different revisions.
//
// Options: [WithStart], [WithEnd], [WithStartAfter], [WithReverse], [WithKeysOnly], [WithPageSize], [WithPageBytes], and those of [Client.Get].
func (c *Client) Scan(ctx context.Context, prefix string, opts ...Option) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		r := scanRequest(prefix)
		if err := collect("Scan", opts, rangeOptions, scanOptions, readOptions).applyTo(r); err != nil {
			yield(Record{}, err)
			return
		}

		for {
			page, err := decodePage(c.send(ctx, r))
			if err != nil {
				yield(Record{}, err)
				return
			}
			for _, record := range page.Records {
				if !yield(record, nil) {
					return
				}
			}

			if page.Cursor == "" {
				return
			}
			r.query.Set("cursor", page.Cursor)
		}
	}
}

// ScanPage reads one page of a scan. For the next page, repeat the call with the page's cursor.
//
// Options: [WithCursor], [WithDelimiter], and those of [Client.Scan].
func (c *Client) ScanPage(ctx context.Context, prefix string, opts ...Option) (Page, error) {
	r := scanRequest(prefix)
	o := collect("ScanPage", opts, rangeOptions, scanOptions, readOptions, []string{"WithCursor", "WithDelimiter"})
	if err := o.applyTo(r); err != nil {
		return Page{}, err
	}
	return decodePage(c.send(ctx, r))
}

// Count counts the records with a prefix.
//
// Options: [WithStart], [WithEnd], [WithStartAfter], and those of [Client.Get].
func (c *Client) Count(ctx context.Context, prefix string, opts ...Option) (int64, error) {
	r := scanRequest(prefix)
	r.query.Set("count", "true")
	if err := collect("Count", opts, rangeOptions, readOptions).applyTo(r); err != nil {
		return 0, err
	}

	var result struct {
		Count int64 `json:"count"`
	}
	err := c.call(ctx, r, &result)
	return result.Count, err
}

func scanRequest(prefix string) *request {
	r := newRead(http.MethodGet, "keys")
	if prefix != "" {
		r.query.Set("prefix", prefix)
	}
	return r
}

func decodePage(resp *response, err error) (Page, error) {
	if err != nil {
		return Page{}, err
	}

	var sent struct {
		Items    []decodedRecord `json:"items"`
		Prefixes []struct {
			Prefix string `json:"prefix"`
		} `json:"prefixes"`
		Cursor   string `json:"cursor"`
		Revision uint64 `json:"revision"`
	}
	if err := resp.decode(&sent); err != nil {
		return Page{}, err
	}

	page := Page{Records: records(sent.Items), Cursor: sent.Cursor, Revision: sent.Revision}
	for _, group := range sent.Prefixes {
		page.Prefixes = append(page.Prefixes, group.Prefix)
	}
	return page, nil
}
