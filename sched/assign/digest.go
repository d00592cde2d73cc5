package assign

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"maps"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Digest describes the assignments that a node has, so that its next session can resume from them. It has hashes of
// their content and no index of the store, because after a restored backup the same index can mean another state.
type Digest struct {
	// Topics has the last Update.Hashes of each shared topic.
	Topics map[string]uint64 `json:"Topics,omitempty"`
	// The others have a hash for each row of the node's own topic, by key.
	Tasks      map[string]uint64 `json:"Tasks,omitempty"`
	Endpoints  map[string]uint64 `json:"Endpoints,omitempty"`
	VolumeSets map[string]uint64 `json:"VolumeSets,omitempty"`
}

// maxDigest limits the hashes in a Digest. A node that has more gets all its assignments again.
const maxDigest = 8192

// isUsable reports whether a session can resume from d. A node that has received nothing lacks the common topic.
func (d *Digest) isUsable() bool {
	_, hasCommon := d.Topics[""]
	return hasCommon && len(d.Topics)+len(d.Tasks)+len(d.Endpoints)+len(d.VolumeSets) <= maxDigest
}

func (d *Digest) of(k rowKind) map[string]uint64 {
	return [rowKinds]map[string]uint64{taskRow: d.Tasks, endpointRow: d.Endpoints, volumeSetRow: d.VolumeSets}[k]
}

// Received records on a node what its Digest is made from. The zero value is empty. Its methods must be called by one
// goroutine at a time.
type Received struct {
	topics     map[string]uint64
	tasks      map[string]state.AssignedTask
	endpoints  map[string]state.Endpoint
	volumeSets map[string]state.VolumeSet
}

// Add records a delta that the node has applied, with the Update.Hashes that came with it.
func (r *Received) Add(d state.Delta, hashes map[string]uint64) {
	if d.Full {
		*r = Received{}
	}
	r.topics = patchInPlace(r.topics, hashes, d.Forget)
	r.tasks = patchInPlace(r.tasks, d.Set.Tasks, d.Remove.Tasks)
	r.endpoints = patchInPlace(r.endpoints, d.Set.Endpoints, d.Remove.Endpoints)
	r.volumeSets = patchInPlace(r.volumeSets, d.Set.VolumeSets, d.Remove.VolumeSets)
}

func patchInPlace[V any](m, set map[string]V, remove []string) map[string]V {
	if m == nil {
		m = map[string]V{}
	}
	maps.Copy(m, set)
	for _, k := range remove {
		delete(m, k)
	}
	return m
}

// Digest returns the node's digest, or nil if it has nothing to resume from. reported has the last status of each task
// that a leader has acknowledged. A leader whose store has another status sends that task again.
func (r *Received) Digest(reported map[string]swarm.TaskStatus) *Digest {
	d := &Digest{
		Topics:     maps.Clone(r.topics),
		Tasks:      map[string]uint64{},
		Endpoints:  hashEach(r.endpoints),
		VolumeSets: hashEach(r.volumeSets),
	}
	for id, t := range r.tasks {
		status, ok := reported[id]
		if !ok {
			status = t.Task.Status
		}
		d.Tasks[id] = hashTask(t, status)
	}
	if !d.isUsable() {
		return nil
	}
	return d
}

func hashEach[V any](rows map[string]V) map[string]uint64 {
	hashes := make(map[string]uint64, len(rows))
	for key, v := range rows {
		hashes[key] = hashJSON(v)
	}
	return hashes
}

// ownHash returns the hash that Received.Digest has for the row, if the node's copy is up to date.
func (r *row) ownHash(knows func(network string) bool) uint64 {
	v := r.body.value(knows)
	if t, ok := v.(state.AssignedTask); ok {
		return hashTask(t, t.Task.Status)
	}
	return hashJSON(v)
}

// hashTask returns the hash of a task with a status. It leaves out what the leader stores together with a report,
// which a node does not learn until the task has ended (isEcho).
func hashTask(a state.AssignedTask, status swarm.TaskStatus) uint64 {
	t := &a.Task
	if !state.Terminal(t.Status.State) {
		t.AppliedAt, t.RunningAt, t.UpdatedAt = time.Time{}, time.Time{}, time.Time{}
		t.Modified = 0
		t.Reasons = ""
	}
	t.Status = status
	t.Status.Timestamp = time.Time{} // a status that differs only in its time is not stored
	return hashJSON(&a)
}

// sharedHash returns the hash of a row as the shares of its topic have it.
func (l *listing) sharedHash() uint64 {
	s := share{Network: l.topic.addrNetwork}
	s.add(l, 0)
	return hashJSON(&s)
}

// hashJSON never fails, because these are our own types.
func hashJSON(v any) uint64 {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}
