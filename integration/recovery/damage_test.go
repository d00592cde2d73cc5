package recovery

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// flipInTail damages the record of node1's raft.tail that ends with an entry, and reports whether there is one.
func flipInTail(t *testing.T, l *lab.Lab, index uint64) (found bool) {
	t.Helper()
	const page, sizeAt, indexAt, entriesAt = 4096, 8, 12, 20
	path := filepath.Join(l.Data(1), "raft", "raft.tail")
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(data) && !found; at += page {
		size := binary.BigEndian.Uint32(data[at+sizeAt:])
		found = size > 0 && binary.BigEndian.Uint64(data[at+indexAt:]) == index
		if found {
			data[at+entriesAt] ^= 1
		}
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return found
}

// flipBit damages an entry in the Raft log of the stopped node1.
func flipBit(t *testing.T, l *lab.Lab, index uint64) {
	t.Helper()
	inTail := flipInTail(t, l, index) // bbolt has the entry instead, if the tail has been emptied since
	db, err := bbolt.Open(filepath.Join(l.Data(1), "raft", "raft.db"), 0o600, &bbolt.Options{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		log, key := tx.Bucket([]byte("logs")), binary.BigEndian.AppendUint64(nil, index)
		entry := bytes.Clone(log.Get(key))
		if inTail && entry == nil {
			return nil
		}
		entry[len(entry)/2] ^= 1
		return log.Put(key, entry)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// createConfig returns the index of the entry that has created it.
func createConfig(t *testing.T, l *lab.Lab, name string) uint64 {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(name), 0o600); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "config", "create", name, file)
	out := l.On(t, 1, "config", "inspect", "--format", "{{.Version.Index}}", name)
	index, err := strconv.ParseUint(strings.TrimSpace(out), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return index
}

// TestRepairAsksFirst damages an entry that no snapshot has yet, on the only manager.
func TestRepairAsksFirst(t *testing.T) {
	l := lab.New(t, 1, 1)
	createConfig(t, l, "kept")
	damaged := createConfig(t, l, "damaged")
	createConfig(t, l, "later")
	l.Control(t, "kill", "node1")
	if err := os.RemoveAll(filepath.Join(l.Data(1), "raft", "snapshots")); err != nil { // a slow test may have one
		t.Fatal(err)
	}
	flipBit(t, l, damaged)
	t.Cleanup(func() {
		lab.CheckStatus(t)
		if out, err := l.Run("-H", l.Socket(1), "down", "--force"); err != nil {
			t.Errorf("end the repaired node: %v\n%s", err, out)
		}
	})
	const up = "meshswarm up --detach --election-timeout 200ms"
	checkRefused := func(command string) {
		out := l.RunCommands(t, 1, "! "+command)
		if !strings.Contains(out, "changes made since") || !strings.Contains(out, "--accept-loss") {
			t.Fatalf("%s: %s", command, out)
		}
	}
	checkRefused(up + " --force-new-cluster")
	if skiptest.Thorough() { // a node with a damaged state takes long to report its start
		l.RunCommands(t, 1, up)
		checkRefused("meshswarm swarm init --force-new-cluster")
		l.RunDocumented(t, 1, "Repair the only manager", 1)
	} else {
		l.RunCommands(t, 1, up+" --force-new-cluster --accept-loss")
	}
	if got := l.On(t, 1, "config", "ls", "--format", "{{.Name}}"); got != "kept\n" {
		t.Errorf("configs after the repair: %q", got)
	}
	reportsLoss := func() bool {
		out, _ := l.Run("-H", l.Socket(1), "status") // it fails if there are problems
		return strings.Contains(out, "--dismiss-loss")
	}
	lab.Eventually(t, time.Minute, "the loss in status", func() error {
		if !reportsLoss() {
			return errors.New("no warning")
		}
		return nil
	})
	l.RunDocumented(t, 1, "Repair the only manager", 2)
	if reportsLoss() {
		t.Error("status reports a loss that was dismissed")
	}
}

// TestOldDamageCostsNothing damages an entry of a burst after which the only manager has taken a snapshot.
func TestOldDamageCostsNothing(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	l := lab.New(t, 3, 1)
	damaged := createConfig(t, l, "first")
	l.On(t, 1, "service", "create", "--name", "web", "--update-monitor", "1ms", "--replicas", "3", images.Probe)
	lab.Eventually(t, 2*time.Minute, "a snapshot", func() error {
		found, _ := filepath.Glob(filepath.Join(l.Data(1), "raft", "snapshots", "*[0-9]"))
		for _, path := range found {
			var term, index uint64
			if _, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &term, &index); err == nil && index > damaged {
				return nil
			}
		}
		return fmt.Errorf("there are %v", found)
	})
	l.Control(t, "kill", "node1")
	flipBit(t, l, damaged)
	l.Control(t, "start", "node1")
	l.AwaitReplicas(t, time.Minute, "web", "3/3")
	l.On(t, 1, "node", "promote", "node2")
	l.NodesAre(t, 2, "node1 Ready Reachable", "node2 Ready Reachable")
	l.On(t, 2, "config", "inspect", "first")
}
