// Package releaseddatatest gives tests the data directories of released versions, and what those versions read in them.
// Both are in integration/testdata/released, made by scripts/release/record.sh. If a later version reads something else
// in such a directory, an upgrade breaks a node.
//
// Each release has the directories manager, worker and locked. Since 0.2 there is also builtin: a manager with the
// built-in engine and with users. Its containers ran when it was packed, so it is like a machine that has lost power.
// Since 0.3 there are holder and keeper: a manager and its worker with volume snapshots, sites, a schedule, webhooks
// and a build cache. Since 0.4 there is deployer: a manager with a stack's history, sent files, kept volumes, a DNS
// credential, and backups in a bucket. Since 0.5 there is archiver: a manager with a user who is limited to stacks, an
// unfinished deploy, seeded volumes, kept logs, PostgreSQL's WAL, and a backup of its volumes. Since 0.6 there is
// crashed: a manager that was killed, and so has entries in raft.tail. It has a device, an egress list, a deploy in
// parts, a confined deployer, and a backup of its images. Since 0.7 there is heir: the manager of a recovered swarm,
// with a generation, guards, a sleeping stack, certificates for tasks, a rotated secret, and backups in place.
package releaseddatatest

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// DataDir is the data directory of a stopped node.
type DataDir struct {
	// Dir is the unpacked directory, for this test only.
	Dir string
	// Identity is the node's identity, as the released version read it.
	Identity Identity
	// Manager reports whether the directory contains a swarm's state.
	Manager bool
	// AccessFiles are the paths of the files that the swarm has given to users, by their names.
	AccessFiles map[string]string
	// Incomplete says why a whiteout in an image's layer could not be unpacked. Only containers need those.
	Incomplete error

	release string            // the directory with the release's records
	node    map[string]any    // by kind
	state   map[string]object // by kind and key
	fields  map[string]bool   // fields that have a value in any object
}

// Identity is the part of a node's identity that tests need to open the other files.
type Identity struct {
	NodeID string
	// StorageKeys seal the node's files. The first one is the current one.
	StorageKeys [][]byte
	// Lock.Key is the unlock key of a locked manager, and otherwise empty.
	Lock struct{ Key []byte }
}

// Each runs a test for each directory of each released version.
func Each(t *testing.T, test func(t *testing.T, f *DataDir)) {
	t.Helper()
	EachNamed(t, "*", test)
}

// EachNamed runs a test for the directory with this name, of each released version that has one.
func EachNamed(t *testing.T, dirName string, test func(t *testing.T, f *DataDir)) {
	t.Helper()
	run(t, packedDirs(t, dirName), test)
}

// EachSelected is like EachNamed, for tests that take long. With skiptest.Once, it uses only the oldest and the newest
// release that have the directory.
func EachSelected(t *testing.T, dirName string, test func(t *testing.T, f *DataDir)) {
	t.Helper()
	packed := packedDirs(t, dirName)
	if skiptest.Once() && len(packed) > 2 {
		packed = []string{packed[0], packed[len(packed)-1]}
	}

	run(t, packed, test)
}

// packedDirs returns the paths of the packed directories whose names match a pattern, the oldest release first.
func packedDirs(t *testing.T, pattern string) (packed []string) {
	t.Helper()
	root := find(t)
	for _, r := range releasedtest.Releases() {
		paths, err := filepath.Glob(filepath.Join(root, r.Dir(), pattern+packedSuffix))
		if err != nil {
			t.Fatal(err)
		}
		packed = append(packed, paths...)
	}

	if len(packed) == 0 {
		t.Fatalf("no release in %s has a directory %s", root, pattern)
	}
	return packed
}

func run(t *testing.T, packed []string, test func(t *testing.T, f *DataDir)) {
	t.Helper()
	for _, path := range packed {
		version := filepath.Base(filepath.Dir(path))
		name := strings.TrimSuffix(filepath.Base(path), packedSuffix)
		t.Run(version+"/"+name, func(t *testing.T) { test(t, open(t, path)) })
	}
}

// The suffixes of the files that belong to a directory.
const (
	packedSuffix = ".tar.gz"
	nodeSuffix   = ".node.jsonl"  // a line for each kind of file
	stateSuffix  = ".state.jsonl" // a line for each object of the swarm's state; managers only
	accessSuffix = ".access"      // after a dot and the user's name
)

// Has reports whether the released version has read this kind of file. An older one may not know it.
func (f *DataDir) Has(kind string) bool { return f.node[kind] != nil }

// NeedValidCertificate skips the rest of a test if the clock is outside the 20 years of the node's certificate and its
// CA. The node cannot run then, but its files can still be read.
func (f *DataDir) NeedValidCertificate(t *testing.T) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(f.Dir, "certificates", "swarm-node.crt"))
	block, _ := pem.Decode(text)
	if block == nil {
		t.Fatalf("the node has no certificate: %v", err)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	if now := time.Now(); now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
		skiptest.Lacks(t, "the recorded node needs a clock between %s and %s", cert.NotBefore, cert.NotAfter)
	}
}

// find returns the path of the released data, searching upwards from the test's directory.
func find(t *testing.T) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for {
		root := filepath.Join(dir, "integration", "testdata", "released")
		if _, err := os.Stat(root); err == nil {
			return root
		}
		if dir == filepath.Dir(dir) {
			t.Fatal("the repository's integration/testdata/released is not above the test's directory")
		}
		dir = filepath.Dir(dir)
	}
}

func open(t *testing.T, path string) *DataDir {
	t.Helper()
	dir, err := os.MkdirTemp("", "released") // t.TempDir is too long for the sockets in a node's directory
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	f := &DataDir{Dir: dir, AccessFiles: map[string]string{}, node: map[string]any{}, fields: map[string]bool{}}
	f.release = filepath.Dir(path)
	f.Incomplete = unpack(t, path, f.Dir)
	base := strings.TrimSuffix(path, packedSuffix)
	accessFiles, _ := filepath.Glob(base + ".*" + accessSuffix) // the pattern is valid
	for _, file := range accessFiles {
		f.AccessFiles[strings.TrimSuffix(strings.TrimPrefix(file, base+"."), accessSuffix)] = file
	}
	text, err := os.ReadFile(base + nodeSuffix)
	if err == nil {
		text, err = relocate(text, dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(text) {
		var l struct {
			Kind   string
			Object json.RawMessage
		}
		if err := json.Unmarshal(line, &l); err != nil {
			t.Fatalf("%s%s: %v", base, nodeSuffix, err)
		}
		if f.node[l.Kind], err = decode(l.Object); err != nil {
			t.Fatalf("%s%s: %v", base, nodeSuffix, err)
		}
		f.learn(l.Kind, f.node[l.Kind])
		if l.Kind == "identity" {
			if err := json.Unmarshal(l.Object, &f.Identity); err != nil {
				t.Fatal(err)
			}
		}
	}
	text, err = os.ReadFile(base + stateSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return f
	}
	if err != nil {
		t.Fatal(err)
	}
	f.Manager = true
	if f.state, err = objects(text); err != nil {
		t.Fatalf("%s%s: %v", base, stateSuffix, err)
	}
	for name, o := range f.state {
		f.learn(name, o.Object)
	}
	return f
}

// relocate replaces the path that a directory had when it was recorded. The built-in engine has it in the records of
// its containers, and so in what it has said about them. That is in node, which is returned with the new path.
func relocate(node []byte, dir string) ([]byte, error) {
	was := regexp.MustCompile(`(?m)^\{"Kind":"folder","Object":"(.*)"\}$`).FindSubmatch(node)
	if was == nil {
		return node, nil
	}
	records, err := filepath.Glob(filepath.Join(dir, "engine", "c", "*", "*.json"))
	for _, path := range records {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(path, bytes.ReplaceAll(text, was[1], []byte(dir)), 0o600); err != nil {
			return nil, err
		}
	}
	return bytes.ReplaceAll(node, was[1], []byte(dir)), err
}
