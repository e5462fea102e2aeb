package kvfleet

// Condition is a test of any key, for a [Txn] or for [If].
type Condition struct {
	body condition
	err  error
}

// condition is the JSON of a Condition. The condition of an operation has no key.
type condition struct {
	Key            *string `json:"key,omitzero"`
	Revision       *uint64 `json:"revision,omitzero"`
	CreateRevision *uint64 `json:"create_revision,omitzero"`
	Exists         *bool   `json:"exists,omitzero"`
}

func newCondition(key string, body condition) Condition {
	body.Key = &key
	return Condition{body: body, err: checkUTF8("the key of a condition", key)}
}

// HasRevision holds if the record has this revision, where 0 means absent.
func HasRevision(key string, revision uint64) Condition {
	return newCondition(key, condition{Revision: &revision})
}

// HasCreateRevision holds if the record was created at this revision, where 0 means absent. Later writes to the record do not affect it.
func HasCreateRevision(key string, revision uint64) Condition {
	return newCondition(key, condition{CreateRevision: &revision})
}

// Exists holds if the record exists.
func Exists(key string) Condition {
	return newCondition(key, condition{Exists: new(true)})
}

// Absent holds if the record does not exist.
func Absent(key string) Condition {
	return HasRevision(key, 0)
}

// If applies a batch only if all conditions hold. Otherwise the batch fails with [ErrPreconditionFailed], and changes nothing.
func If(conditions ...Condition) Option {
	return Option{"If", func(o *options) { o.conditions = append(o.conditions, conditions...) }}
}

// conditionBodies returns the JSON of conditions, and records the invalid ones.
func (o *options) conditionBodies(conditions []Condition) []condition {
	bodies := make([]condition, len(conditions))
	for index, test := range conditions {
		o.fail(test.err)
		bodies[index] = test.body
	}
	return bodies
}
