package raft_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// history is the directory of a stopped manager, which has made changes in three bursts, a minute apart. It has taken
// a snapshot after each of the first two, and has been restarted before the third.
type history struct {
	*rafttest.Cluster
	t   *testing.T
	dir string
	// indexes and times are those of the changes.
	indexes []uint64
	times   []time.Time
}

const burst = 10

func newHistory(t *testing.T) *history {
	h := &history{Cluster: rafttest.NewCluster(t, 1, nil), t: t}
	h.dir = h.Managers[0].Dir
	h.Propose(state.Batch{Ops: []state.Op{{Action: state.Create, Object: &state.Cluster{ID: "swarm"}}}})
	for i := range 3 * burst {
		if i == burst || i == 2*burst {
			<-time.After(time.Minute)
		}
		if i == 2*burst {
			h.must(h.Kill(0))
			h.Start(0)
		}
		<-time.After(time.Second)
		change := create(fmt.Sprint("n", i))
		change.Time = time.Now()
		h.indexes, h.times = append(h.indexes, h.Propose(change)), append(h.times, change.Time)
	}
	h.must(h.Kill(0))
	return h
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) log() string { return filepath.Join(h.dir, "raft.db") }

func (h *history) changeEntry(index uint64, change func(*hraft.Log)) {
	db, err := raftboltdb.NewBoltStore(h.log())
	h.must(err)
	var l hraft.Log
	h.must(db.GetLog(index, &l))
	l.Data = bytes.Clone(l.Data)
	change(&l)
	h.must(errors.Join(db.StoreLog(&l), db.Close()))
}

func flipData(l *hraft.Log) { l.Data[len(l.Data)/2] ^= 1 }

// flipSnapshot changes the first bit of a file of the newest snapshot.
func (h *history) flipSnapshot(file string) {
	found, err := filepath.Glob(filepath.Join(h.dir, "snapshots", fmt.Sprintf("*-%d-*", h.indexes[2*burst-1]), file))
	if err != nil || len(found) != 1 {
		h.t.Fatalf("the snapshot after the second burst: %v, %v", found, err)
	}
	data, err := os.ReadFile(found[0])
	h.must(err)
	data[0] ^= 1
	h.must(os.WriteFile(found[0], data, 0o600))
}

// editKeys changes the log's bucket, whose keys are the indexes.
func (h *history) editKeys(edit func(*bbolt.Bucket) error) {
	db, err := bbolt.Open(h.log(), 0o600, nil)
	h.must(err)
	h.must(errors.Join(db.Update(func(tx *bbolt.Tx) error { return edit(tx.Bucket([]byte("logs"))) }), db.Close()))
}

func key(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

// TestSalvageLosesLittle: only damage that neither a snapshot nor the log makes up for costs changes, and those are
// counted.
func TestSalvageLosesLittle(t *testing.T) {
	const all = 3 * burst
	for _, c := range []struct {
		name      string
		damage    func(*history)
		kept      int
		lost      uint64
		uncertain bool
		// dated is set if the time of the first lost change is known.
		dated bool
	}{
		{name: "nothing", damage: func(*history) {}, kept: all},
		{name: "an entry below the snapshot", kept: all, damage: func(h *history) {
			h.changeEntry(h.indexes[3], flipData)
		}},
		{name: "an entry after it", kept: all - 4, lost: 4, dated: true, damage: func(h *history) {
			h.changeEntry(h.indexes[all-4], flipData)
		}},
		{name: "the type of a change", kept: all - 4, lost: 4, dated: true, damage: func(h *history) {
			h.changeEntry(h.indexes[all-4], func(l *hraft.Log) { l.Type = hraft.LogNoop })
		}},
		{name: "the entry that begins a term", kept: all, damage: func(h *history) {
			h.changeEntry(h.indexes[2*burst]-1, flipData)
		}},
		{name: "the last key", kept: all - 1, lost: 1, damage: func(h *history) {
			last := h.indexes[all-1]
			h.editKeys(func(b *bbolt.Bucket) error {
				return errors.Join(b.Put(key(last|1<<40), bytes.Clone(b.Get(key(last)))), b.Delete(key(last)))
			})
		}},
		{name: "the newest snapshot", kept: all, damage: func(h *history) { h.flipSnapshot("state.bin") }},
		{name: "its head", kept: all, damage: func(h *history) { h.flipSnapshot("meta.json") }},
		{name: "it and an entry below it", kept: burst + 2, lost: 18, dated: true, damage: func(h *history) {
			h.flipSnapshot("state.bin")
			h.changeEntry(h.indexes[burst+2], flipData)
		}},
		{name: "the whole log", kept: 2 * burst, uncertain: true, damage: func(h *history) {
			h.must(os.WriteFile(h.log(), []byte("no log"), 0o600))
		}},
		{name: "the log and the snapshot's head", kept: burst, lost: burst, uncertain: true, damage: func(h *history) {
			h.flipSnapshot("meta.json")
			h.must(os.Remove(h.log()))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				h := newHistory(t)
				c.damage(h)
				<-time.After(time.Hour)
				s, err := raft.Salvage(h.dir, h.Managers[0].Sealer)
				h.must(err)
				kept := len(s.Store.View().Nodes())
				if kept != c.kept || s.Lost != c.lost || s.Uncertain != c.uncertain {
					t.Fatalf("kept %d, lost %d, uncertain: %t (%v)", kept, s.Lost, s.Uncertain, s.Damage)
				}
				if kept == all {
					return
				}
				first := h.times[kept]
				if s.Since.IsZero() || s.Since.After(first) || (c.dated && !s.Since.Equal(first)) {
					t.Errorf("lost since %v, and the first lost change was at %v", s.Since, first)
				}
			})
		})
	}
}

// A leader with a damaged entry below its snapshot sends the snapshot to a new manager, and stays the leader.
func TestJoinDespiteDamagedEntry(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.changeEntry(h.indexes[3], flipData)
		h.Start(0)
		joined := h.Add()
		h.Join(1)
		sees(t, joined, "n3")
		sees(t, joined, fmt.Sprint("n", 3*burst-1))
		h.must(h.Managers[0].Raft.Snapshot(t.Context())) // the last entry is a change of members
	})
}
