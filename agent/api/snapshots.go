package api

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// Snapshot is a snapshot with the nodes that have it.
type Snapshot struct {
	snapshot.Header
	// Nodes has their IDs, the holder's first.
	Nodes []string `json:"Nodes"`
	// Spared is set if a failover or restore has used the snapshot, so that retention leaves it.
	Spared bool `json:"Spared,omitempty"`
	// Reach has, by node ID, the point to which that node's copy of PostgreSQL's write-ahead log (WAL) can roll the
	// snapshot forward. Only SnapshotsWithWAL sets it.
	Reach map[string]snapshot.WALPoint `json:"Reach,omitempty"`
}

// SnapshotList has the snapshots of each set, the newest first, and a warning for each node that has not answered.
type SnapshotList struct {
	Snapshots []Snapshot `json:"Snapshots"`
	Warnings  []string   `json:"Warnings,omitempty"`
	// Spans has, by set, the times that its nodes can restore. Only SnapshotsWithWAL without a limit sets it.
	Spans map[string][]snapshot.Span `json:"Spans,omitempty"`
}

// Snapshots asks the nodes for the snapshots that have a volume, or with "" for all.
func (c Client) Snapshots(ctx context.Context, volume string) (SnapshotList, error) {
	return Ask[SnapshotList](ctx, c, RouteSnapshots.Request("volume", volume))
}

// ReachEnd stands for the end of the WAL in the request of SnapshotsWithWAL.
const ReachEnd = "end"

// SnapshotsWithWAL is Snapshots with the Reach of each, up to a time unless that is zero.
func (c Client) SnapshotsWithWAL(ctx context.Context, volume string, until time.Time) (SnapshotList, error) {
	reach := ReachEnd
	if !until.IsZero() {
		reach = until.UTC().Format(time.RFC3339Nano)
	}
	return Ask[SnapshotList](ctx, c, RouteSnapshots.Request("volume", volume, "reach", reach))
}

// ReadSnapshot streams one volume of a snapshot on a node to sink. as is the volume's name in that stream.
func (c Client) ReadSnapshot(ctx context.Context, volume, id, node, as string, sink snapshot.Sink) error {
	return c.ReadWithWAL(ctx, volume, id, node, as, snapshot.WALPoint{}, sink)
}

// ReadWithWAL is ReadSnapshot with the WAL up to a point of the snapshot's Reach.
func (c Client) ReadWithWAL(
	ctx context.Context, volume, id, node, as string, to snapshot.WALPoint, sink snapshot.Sink,
) error {
	query := []string{"id", id, "node", node, "as", as}
	if to.Index > 0 {
		query = append(query, "wal", strconv.FormatInt(to.Index, 10))
	}
	response, err := c.Do(ctx, RouteReadSnapshot.For(volume, query...), nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	err = snapshot.Decode(bufio.NewReaderSize(response.Body, snapshot.BlockSize), sink)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		result := unquote(response.Trailer.Get(ResultTrailer))
		return errors.New(cmp.Or(result, "the transfer from the manager was interrupted"))
	}
	return err
}

// ImportPass is ImportVolume for a pass, the stream of a volume's files that send writes to a snapshot.Sink. The pass
// must be of a volume with v's name.
func (c Client) ImportPass(
	ctx context.Context, node string, v snapshot.Volume, send func(snapshot.Sink) error,
) (Imported, error) {
	labels, _ := json.Marshal(v.Labels) // strings cannot fail
	return c.importPass(ctx, RouteNodeImport.For(node, "volume", v.Name, "labels", string(labels)), send)
}

// ImportPath is ImportPass into a directory of the node's machine, which must be missing or empty.
func (c Client) ImportPath(
	ctx context.Context, node, volume, dir string, send func(snapshot.Sink) error,
) (Imported, error) {
	return c.importPass(ctx, RouteNodeImport.For(node, "volume", volume, "path", dir), send)
}

// ImportFile is ImportPath for a volume that stands for a single file.
func (c Client) ImportFile(
	ctx context.Context, node, volume, file string, send func(snapshot.Sink) error,
) (Imported, error) {
	return c.importPass(ctx, RouteNodeImport.For(node, "volume", volume, "path", file, "file", "true"), send)
}

func (c Client) importPass(ctx context.Context, request Request, send func(snapshot.Sink) error) (Imported, error) {
	r, w := io.Pipe()
	sent := make(chan error, 1)
	go func() {
		sent <- send(snapshot.NewEncoder(w))
		w.Close() // the node refuses a pass without its end, and removes the volume before it answers
	}()
	imported, err := c.importAt(ctx, request, r)
	r.Close()
	if cause := <-sent; cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
		return imported, cause
	}
	return imported, err
}

// CompareStore reports whether a secret describes an off-site store, with the same key and credentials. It sends only
// the store's fingerprint.
func (c Client) CompareStore(ctx context.Context, secret string, store *snapshot.OffSite) (bool, error) {
	request := RouteCompareSecret.For(secret, "store", store.Fingerprint())
	answer, err := call[SecretComparison](ctx, c, request, nil)
	switch {
	case StatusOf(err) == http.StatusConflict:
		return false, nil
	case err == nil && !answer.Same: // the manager has ignored the fingerprint
		return false, ErrOldSwarm
	}
	return answer.Same, err
}

// SpareSnapshot protects a snapshot of a volume from deletion by the retention policy.
func (c Client) SpareSnapshot(ctx context.Context, volume, id string) error {
	return c.command(ctx, RouteSpareSnapshot.For(volume, "id", id))
}
