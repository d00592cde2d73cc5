package verify

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// witnessCount is how many of the oldest, and of the newest files are Witnesses.
const witnessCount = 16

// file is a file that a database can write to, by its path in the container.
type file struct {
	path    string
	changed time.Time
	mount   *restored
}

// search collects what a database's snapshots tell about its files.
type search struct {
	// witnesses are the oldest and the newest files, in order. control is PostgreSQL's pg_control.
	witnesses []file
	control   file
}

func (s *search) visit(m *restored, e *snapshot.Entry) {
	if e.Volume() != m.Source || e.Type != snapshot.File {
		return
	}
	m.size += e.Size

	f := file{m.pathOf(e.Path), e.ModTime, m}
	if f.path == "" || m.ReadOnly || e.Size == 0 || strings.HasSuffix(f.path, ".log") {
		return
	}

	isNewer := s.control.path == "" || f.changed.After(s.control.changed)
	if strings.HasSuffix(f.path, "/global/pg_control") && isNewer {
		s.control = f // an upgrade leaves the old directory beside the new one
	}
	if m.role == roleSettings {
		return
	}

	i, _ := slices.BinarySearchFunc(s.witnesses, f, func(a, b file) int { return a.changed.Compare(b.changed) })
	s.witnesses = slices.Insert(s.witnesses, i, f)
	if len(s.witnesses) > 2*witnessCount {
		s.witnesses = slices.Delete(s.witnesses, witnessCount, witnessCount+1)
	}
}

// findData looks for the database's files in its snapshots, and sets home. A server without them would initialize a new
// database.
func (d *Database) findData(ctx context.Context) error {
	var found search
	for _, in := range d.snapshots() {
		err := in.List(ctx, func(e *snapshot.Entry) {
			for i := range d.restored {
				if m := &d.restored[i]; m.in == in {
					found.visit(m, e)
				}
			}
		})
		if err != nil {
			return err
		}
	}

	// A copy of PostgreSQL's directory among the settings or dumps is not the database.
	d.home = d.dataMount()
	control := found.control
	if control.path != "" && (control.mount.role > roleSettings || d.home.role < roleUsual) {
		d.home = *control.mount
		d.Postgres = path.Dir(path.Dir(control.path))
		return nil
	}

	target := d.home.Target
	lacksData := len(found.witnesses) == 0 || snapshot.Within(target, "/var/lib/postgresql")
	switch {
	case lacksData && dbimage.IsDataDir(target):
		d.verdict = Outcome{Failure: fmt.Sprintf("snapshot %s has no database in %s, so the server would start with "+
			"an empty one; check that it keeps its data there", d.home.in.Headers[0].ID, target)}
	case len(found.witnesses) == 0:
		d.verdict = Outcome{Declined: "its volume has no files yet, so the server would start with an empty database"}
	}

	for _, f := range found.witnesses {
		d.Witnesses = append(d.Witnesses, f.path)
	}
	return nil
}
