package volume

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// liveVolume reads the present files of a volume, as opposed to a snapshot.
type liveVolume struct {
	node *client.Client
	// name is the volume's, and on is the node that has it.
	name, on string
	// pause is the longest pause of its writers. With 0, the files are read while they change.
	pause time.Duration
	quiet bool

	// warning says why the last read was not crash-consistent.
	warning string
}

// findLive finds the node of a volume, unless r names it.
func findLive(ctx context.Context, node *client.Client, r ref) (*liveVolume, error) {
	v := &liveVolume{node: node, name: r.volume, on: r.node}
	if v.on != "" {
		return v, nil
	}

	var err error
	v.on, err = soleNode(ctx, node, v.name, "--node")
	return v, suggestDataDir(ctx, node, err)
}

// readArchive calls read with the volume as a tar archive.
func (v *liveVolume) readArchive(ctx context.Context, p *command.Program, read func(io.Reader) error) error {
	m, stop := showProgress(ctx, p, v.quiet, v.name)
	defer stop()

	archive, err := api.New(v.node).ExportVolume(ctx, v.on, v.name, v.pause)
	if err != nil {
		return err
	}
	defer archive.Close()

	if archive.Warning != "" && v.pause > 0 {
		return fmt.Errorf("the archive would not be crash-consistent, so a database in it may be damaged: %s. Allow "+
			"a longer --pause, or stop the stack first; --pause 0 reads the files while they change", archive.Warning)
	}
	v.warning = archive.Warning

	m.size.Store(archive.Size)
	return read(io.TeeReader(archive, m))
}

// send sends the volume to sink, with the entries that a snapshot of it would have.
func (v *liveVolume) send(ctx context.Context, p *command.Program, sink snapshot.Sink) error {
	return v.readArchive(ctx, p, func(archive io.Reader) error {
		return snapshot.ReadTar(archive, v.name, &archivedOnly{Sink: sink})
	})
}

// archivedOnly drops the entries that snapshot.ReadTar adds for foreign archives. A node's archive has its own root,
// and each path once.
type archivedOnly struct {
	snapshot.Sink
	isPastAddedRoot bool
}

func (s *archivedOnly) Entry(e *snapshot.Entry) error {
	isAdded := !s.isPastAddedRoot || e.Type == snapshot.Removed
	s.isPastAddedRoot = true

	if isAdded {
		return nil
	}
	return s.Sink.Entry(e)
}

// export writes the volume as a tar archive: all of it, or only some paths.
func (v *liveVolume) export(ctx context.Context, p *command.Program, paths []string, to string) error {
	err := writeArchive(p, to, func(w io.Writer) error {
		if len(paths) > 0 {
			return writePart(w, v.name, paths, func(sink snapshot.Sink) error { return v.send(ctx, p, sink) })
		}

		return v.readArchive(ctx, p, func(archive io.Reader) error {
			_, err := io.Copy(w, archive)
			return err
		})
	})

	if err == nil && v.warning != "" {
		fmt.Fprintf(p.Err, "WARNING: the archive is not crash-consistent, so a database in it may be damaged: %s. "+
			"Allow a longer --pause, or scale the service to 0 first.\n", v.warning)
	}
	return err
}
