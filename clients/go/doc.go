// Package kvfleet is a client for the REST API of kvfleet. It needs only the standard library, and members of its own release or later.
//
// Create one [Client] for each tenant with [FromSecret], [FromEnv], [FromEndpoints] or [New], and share it between goroutines.
//
//   - Records: [Client.Put], [Client.Get], [Client.Create], [Client.Update], [Client.Patch] and [Client.Delete].
//   - Counters and lists: [Client.Add], [Client.Push] and [Client.Pop].
//   - Several records: [Client.GetMany], [Client.Batch], [Client.Txn], [Client.Scan] and [Client.DeleteRange].
//   - Changes: [Client.Watch] for one key, [Client.Mirror] for a local copy of a prefix, and [Client.Changes] for its events.
//   - Locks and leader election: [Client.RunLocked] and [Client.Lock].
//
// Test for an error with [errors.Is], as in errors.Is(err, kvfleet.ErrNotFound). [errors.As] finds the details in an [*Error].
package kvfleet
