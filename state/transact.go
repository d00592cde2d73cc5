package state

import (
	"context"
	"errors"
	"time"
)

// Propose commits a batch on all managers, and returns when the local store has applied or refused it. It returns the
// errors of Store.Apply, or ErrNotLeader; after these, nothing has changed. After any other error, such as the end of
// ctx, the batch may or may not be applied.
type Propose = func(ctx context.Context, b Batch) (index uint64, err error)

// ProposalError is an error that Transact has got from its Propose, and not from its decision. It has the same text.
type ProposalError struct{ Err error }

// Error implements error.
func (e *ProposalError) Error() string { return e.Err.Error() }

// Unwrap returns the error of Propose.
func (e *ProposalError) Unwrap() error { return e.Err }

// Transact proposes the batch that decide returns for the store's present view. If another change got there first, it
// calls decide again, as often as it takes. A batch without ops means success, and is not proposed.
//
// Transact returns an error of decide as it is, and any other as a *ProposalError. It never repeats a proposal whose
// outcome is unknown.
func Transact(ctx context.Context, store *Store, propose Propose, decide func(View) (Batch, error)) error {
	for {
		v := store.View()
		batch, err := decide(v)
		if err != nil || len(batch.Ops) == 0 {
			return err
		}

		_, err = propose(ctx, batch)
		if err == nil {
			return nil
		}

		// Another change may have created or deleted one of the objects. If there was none, the batch is wrong. The
		// index does not tell, because a refused batch advances it, too.
		collides := errors.Is(err, ErrExists) || errors.Is(err, ErrNotFound)
		isOvertaken := collides && store.View().at != v.at
		if !errors.Is(err, ErrSequence) && !isOvertaken {
			return &ProposalError{err}
		}
	}
}

// UpdateBatch returns a batch that stores a changed copy of an object, unless the object has changed since it was read.
func UpdateBatch(changed Object, now time.Time) Batch {
	return Batch{Ops: []Op{{Action: Update, Object: changed, Expected: changed.Head().Modified}}, Time: now}
}
