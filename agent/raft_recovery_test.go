package agent

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
)

// A member of the quorum whose state is gone does not begin as a new one by itself: the others may count on what it
// had. It stands aside until a leader answers.
func TestMissingState(t *testing.T) {
	p := lostManager(t)
	s := p.settings
	if err := os.RemoveAll(s.Path(datadir.Raft)); err != nil {
		t.Fatal(err)
	}
	m, err := resume(t.Context(), s, p.member.Stored, p.member.identity)
	if err != nil {
		t.Fatal(err)
	}
	failure := m.raftDamage()
	if failure == nil || !failure.Damaged {
		t.Fatalf("stands aside for %v", failure)
	}
	p.member = m
	if err := p.recoverStorage(t.Context(), failure); err == nil || !m.RaftMember {
		t.Errorf("begins anew without a leader: %v", err)
	}
	m.RaftMember, m.RaftDamage = false, ""
	if m, err := resume(t.Context(), s, m.Stored, m.identity); err != nil || m.raftDamage() != nil {
		t.Errorf("one that was no member yet: %v, %v", m.raftDamage(), err)
	}
}

// A damaged copy is not put aside before a leader has answered.
func TestDamagedCopyStays(t *testing.T) {
	p := lostManager(t)
	failure := &raft.StorageError{File: "raft.db", Doing: "read", Damaged: true, Err: errors.New("damaged")}
	p.settings.ElectionTimeout = time.Millisecond
	if err := p.recoverStorage(t.Context(), failure); err == nil || !raft.Exists(p.settings.Path(datadir.Raft)) ||
		p.member.RaftDamage != "" {
		t.Errorf("%v, noted as %q", err, p.member.RaftDamage)
	}
}
