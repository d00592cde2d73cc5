// Package state contains the objects that a swarm consists of, and an indexed in-memory store that changes by batches.
// It does not depend on raft, the network or the disk. "It needs XLevel" on a field or label means that it is used only
// once all nodes support that level of the stored format (level.go).
//
// Objects (objects.go) are small structs around Docker's own spec types. A Task refers to a Revision of its service's
// spec instead of copying it. Assignments (assignments.go) is what the leader sends to a node; it is not stored.
// Neither are the other types that several packages share: managers in raft (member.go), volumes of a node's engine
// (enginevolume.go) and containers of docker run --network (attachedcontainer.go).
//
// The other files are named after their topic. Each label has a row in label_table*.go. Subpackages have what needs no
// store, such as the syntax of sites (sitespec), schedules (cron) and egress lists (egress), or builds on the objects,
// such as the defaults of stacks (stackdefaults).
//
// A new kind of object or a new stored field must wait for the unreleased level (level.go), and needs an entry in
// released_test.go. testdata/golden has the bytes that each release stored (internal/testing/goldentest).
//
// Version.Index of an object changes only when a user changes its spec. The system's own changes count in a second
// number (Header), so a heartbeat or an allocation never makes a user's update "out of sequence".
//
// EffectiveSpec removes the options that a node's built-in engine lacks. Nodes run the result, managers refuse to add
// such options, and `status` warns about them. So a stored service keeps running after an upgrade.
//
// A Batch is the unit of change: applied whole or not at all, by Store.Apply, at a raft index. Apply is deterministic:
// times, IDs and choices come from the proposer, so that every manager that applies the same batches has the same
// store. Optimistic concurrency is Op.Expected against Header.Modified (after ErrSequence, Transact decides again). The
// store itself ensures uniqueness: names, addresses inside a network (tasks, virtual IPs, gateways), mesh addresses and
// published ingress ports are claims (claims.go). Apply updates them with the objects, and refuses a claim that another
// object has.
//
// Readers take a View, an immutable snapshot that costs nothing, or ViewAndWatch: a view and all commits after it, with
// nothing between. A reader that is too slow for its watch gets ErrLagged, and starts again from a view.
//
// A batch travels as one byte for the level and JSON (encode.go); a snapshot is lines of JSON with a checksum
// (snapshot.go). Both have ranges of ports in a short form (port_ranges.go). How managers of two versions handle each
// other's data: level.go, unknown.go.
//
// The store consists of copy-on-write B-trees (table.go). A version of its whole content is called an edition
// (edition.go), because "version" already refers to a spec. A published edition never changes; the next one shares with
// it everything that a batch does not change. There are no goroutines here. Objects in views, commits and the store are
// shared: Clone before changing one.
//
// Batches come from sched and agent/manager. raft/DESIGN.md explains how they reach every manager.
package state
