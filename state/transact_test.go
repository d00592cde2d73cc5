package state_test

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestTransact(t *testing.T) {
	errDecision := errors.New("refused by the decision")
	node := func(id string) *state.Node {
		n := &state.Node{}
		n.ID = id
		return n
	}
	one := func(action state.Action, n *state.Node) state.Batch {
		return state.Batch{Ops: []state.Op{{Action: action, Object: n, Expected: n.Modified}}, Time: time.Now()}
	}
	update := func(v state.View) (state.Batch, error) {
		if v.Node("a") == nil {
			return state.Batch{}, nil
		}
		return state.UpdateBatch(v.Node("a").Clone(), time.Now()), nil
	}
	remove := func(v state.View) (state.Batch, error) { return one(state.Delete, v.Node("a")), nil }
	create := func(v state.View) (state.Batch, error) {
		if v.Node("b") != nil {
			return state.Batch{}, nil
		}
		return one(state.Create, node("b")), nil
	}
	duplicate := func(state.View) (state.Batch, error) { return one(state.Create, node("a")), nil }
	refuse := func(state.View) (state.Batch, error) { return one(state.Create, node("b")), errDecision }

	for name, c := range map[string]struct {
		decide    func(state.View) (state.Batch, error)
		rival     func(state.View) (state.Batch, error) // gets there first, for the first proposals
		rivals    int
		lost      error // replaces the answer to a proposal
		want      error
		proposals int
	}{
		"alone":             {decide: update, proposals: 1},
		"busy object":       {decide: update, rival: update, rivals: 50, proposals: 51},
		"deleted meanwhile": {decide: update, rival: remove, rivals: 1, proposals: 1},
		"created meanwhile": {decide: create, rival: create, rivals: 1, proposals: 1},
		"wrong batch":       {decide: duplicate, want: state.ErrExists, proposals: 1},
		"decision fails":    {decide: refuse, want: errDecision},
		"unknown outcome":   {decide: update, lost: context.Canceled, want: context.Canceled, proposals: 1},
	} {
		t.Run(name, func(t *testing.T) {
			store := state.New()
			apply := func(b state.Batch) error { return store.Apply(store.Index()+1, b) }
			if err := apply(one(state.Create, node("a"))); err != nil {
				t.Fatalf("create the node: %v", err)
			}

			proposals := 0
			propose := func(_ context.Context, b state.Batch) (uint64, error) {
				proposals++
				if proposals > 100 {
					t.Fatalf("Transact still proposes, want %d proposals", c.proposals)
				}
				if proposals <= c.rivals {
					first, _ := c.rival(store.View())
					if err := apply(first); err != nil {
						t.Fatalf("apply the rival's batch: %v", err)
					}
				}
				return 0, cmp.Or(apply(b), c.lost)
			}
			err := state.Transact(t.Context(), store, propose, c.decide)

			if !errors.Is(err, c.want) || proposals != c.proposals {
				t.Errorf("Transact = %v after %d proposals, want %v after %d", err, proposals, c.want, c.proposals)
			}
			_, got := errors.AsType[*state.ProposalError](err)
			if want := c.want != nil && c.want != errDecision; got != want {
				t.Errorf("%v is a ProposalError: %t, want %t", err, got, want)
			}
		})
	}
}
