package dispatch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxRenewing limits the nodes that get a certificate of another CA at the same time, like in Swarm.
	maxRenewing = 30
	// renewTime is how long a node may take for that before another one may begin.
	renewTime = 10 * time.Second
)

// rotate makes nodes renew, a few at a time, the certificates that were not issued by the CA that signs now. During a
// CA rotation (Cluster.Rotation) the next CA signs. It replaces the current CA once every node has opened a session
// with a certificate from it. The rotation waits for absent nodes until they return or are removed. All of its state is
// in the store, so the next leader continues where this one stops.
func (t *term) rotate(ctx context.Context) error {
	renewing := map[string]time.Time{} // nodes, since when
	for ctx.Err() == nil {
		wait := time.Hour
		view := t.cfg.Store.View()
		if c := view.Cluster(); c != nil && c.RootID != "" {
			trusted := c.Trusted()
			left := nodesWithOtherCA(view, trusted[len(trusted)-1])
			if len(left) == 0 && c.Rotation != nil {
				if err := t.finishRotation(ctx, c); err != nil && ctx.Err() == nil {
					return err
				}
				continue
			}
			t.requestRenewals(left, trusted[len(trusted)-1], renewing)
			if len(renewing) > 0 {
				wait = time.Second
			}
		}
		fired, stop := t.cfg.Clock.Timer(t.cfg.Clock.Now().Add(wait))
		select {
		case <-ctx.Done():
		case <-t.rotationWake:
		case <-fired:
		}
		stop()
	}
	return nil
}

// wakeRotationFor wakes rotate if a change may matter to it.
func (t *term) wakeRotationFor(c state.Change) {
	matters := false
	switch next := c.New.(type) {
	case *state.Cluster:
		matters = true
		t.mu.Lock()
		for _, s := range t.sessions {
			s.markChanged() // the CAs to trust may have changed
		}
		t.mu.Unlock()
	case *state.Node:
		old, _ := c.Old.(*state.Node)
		matters = old == nil || old.Issuer != next.Issuer
	case nil:
		_, matters = c.Old.(*state.Node)
	}
	if matters {
		wakeup.Send(t.rotationWake)
	}
}

// nodesWithOtherCA returns the nodes whose certificate is not by this CA.
func nodesWithOtherCA(view state.View, ca string) []string {
	var out []string
	for _, n := range view.Nodes() {
		if n.Issuer != ca {
			out = append(out, n.ID)
		}
	}
	return out
}

// requestRenewals tells the nodes in left to renew their certificates, at most maxRenewing at once, and records in
// renewing when each was told. It skips a node whose session already uses a certificate from ca, because only the store
// is behind.
func (t *term) requestRenewals(left []string, ca string, renewing map[string]time.Time) {
	now, busy := t.cfg.Clock.Now(), 0
	for id, since := range renewing {
		if !slices.Contains(left, id) {
			delete(renewing, id)
		} else if now.Sub(since) < renewTime {
			busy++
		}
	}
	for _, id := range left {
		if busy >= maxRenewing {
			return
		}
		s := t.session(id)
		if s == nil || s.peer.Issuer == ca {
			delete(renewing, id)
			continue
		}
		s.mu.Lock()
		told := s.mustRenew
		s.mu.Unlock()
		if told {
			continue
		}
		s.schedule(func() { s.mustRenew, s.changed = true, true })
		renewing[id] = now
		busy++
	}
}

// finishRotation makes the next CA the swarm's: from then on nodes trust no other, and join tokens have its digest.
func (t *term) finishRotation(ctx context.Context, old *state.Cluster) error {
	c := old.Clone()
	c.RootCert = old.Rotation.Cert
	c.RootKey = old.Rotation.Key
	c.RootID = old.Rotation.ID
	c.Rotation = nil
	digest, err := secrets.RootDigest(c.RootCert)
	if err != nil {
		return fmt.Errorf("change to another authority: %w", err)
	}
	for _, text := range []*string{&c.JoinTokens.Worker, &c.JoinTokens.Manager} {
		// The digest is public. If the secret part stayed the same, an old token would be enough to make the new one.
		if *text, err = secrets.NewToken(digest); err != nil {
			return fmt.Errorf("change to another authority: %w", err)
		}
	}
	_, err = t.cfg.Proposer.Propose(ctx, state.Batch{
		Ops:  []state.Op{{Action: state.Update, Object: c, Expected: old.Modified}},
		Time: t.cfg.Clock.Now(),
	})
	if errors.Is(err, state.ErrSequence) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("change to another authority: %w", err)
	}
	t.log.Info("the swarm has another certificate authority now: join tokens have changed")
	return nil
}
