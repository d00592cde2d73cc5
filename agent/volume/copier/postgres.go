package copier

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/pgwal"
)

// Limits of Result.Postgres, which has to fit into a message and into the header of a snapshot.
const maxDataDirs, maxDataPath = 8, 512

// noteFile remembers the first regular file outside PostgreSQL's data directories. noteDir undoes that if the file
// turns out to be inside a data directory. Hidden files do not count: the volume may be the home of PostgreSQL's user.
// Neither do empty ones, which an engine creates as the mount points of configuration files.
func (s *scanner) noteFile(path string, size int64) {
	if s.Postgres.Other == "" && size > 0 && !strings.Contains(path, "/.") {
		s.Postgres.Other = strings.ToValidUTF8(path[:min(len(path), maxDataPath)], "?")
	}
}

// noteDir records a directory as a PostgreSQL data directory if it has the entries of one. It runs after the
// directory's files were scanned, so it resets Postgres.Other to its earlier value, other.
func (s *scanner) noteDir(path string, names []string, other string) {
	for _, name := range []string{"PG_VERSION", "global", "pg_wal"} {
		if _, found := slices.BinarySearch(names, name); !found {
			return
		}
	}
	if p := &s.Postgres; len(p.Dirs) < maxDataDirs && len(path) <= maxDataPath && utf8.ValidString(path) {
		p.Dirs = append(p.Dirs, path)
		p.Other = other
	}
}

// noteVolume ends the scan of a volume, which has begun without Postgres.Other. before has the earlier volumes' result.
func (s *scanner) noteVolume(name string, before snapshot.Postgres) {
	p := &s.Postgres
	if len(p.Dirs) > len(before.Dirs) {
		p.Other = cmp.Or(before.Other, p.Other)
		return
	}
	if p.Other == "" && len(s.Empty) < maxDataDirs && len(name) <= maxDataPath {
		s.Empty = append(s.Empty, name)
	}
	p.Other = before.Other
}

// WAL is the answer to a Request for WAL. The bytes are in the request's file.
type WAL struct {
	// Start has the directory and the naming of the WAL. It is nil while no database is followed. Begins is set if the
	// WAL does not continue that of the last answer.
	Start  *snapshot.WALStart `json:"start,omitempty"`
	Begins bool               `json:"begins,omitempty"`
	// The batch begins at the WAL position LSN, and has Length bytes and Records records. More is set if further WAL
	// may be ready to be read.
	LSN     uint64 `json:"lsn,omitempty"`
	Length  int    `json:"length,omitempty"`
	Records int    `json:"records,omitempty"`
	More    bool   `json:"more,omitempty"`
	// Ended says why the WAL of the last answer does not continue, in an answer without Start.
	Ended string `json:"ended,omitempty"`
}

// follower is what the process remembers between requests for WAL.
type follower struct {
	root   *os.Root
	reader *pgwal.Reader
	start  snapshot.WALStart
}

// read writes the next batch to out. Its errors say why the WAL cannot be followed.
func (f *follower) read(r Request, out io.WriterAt) (WAL, error) {
	if f.reader == nil {
		if err := f.open(r); err != nil || f.reader == nil {
			return WAL{}, err
		}
		return WAL{Start: &f.start, Begins: true}, nil
	}
	b, err := f.reader.Read()
	if err == nil {
		_, err = out.WriteAt(b.Data, 0)
	}
	if err == nil {
		return WAL{Start: &f.start, LSN: b.LSN, Length: len(b.Data), Records: b.Records, More: b.More}, nil
	}
	f.close()
	if errors.Is(err, pgwal.ErrEnded) {
		return WAL{Ended: err.Error()}, nil
	}
	return WAL{}, err
}

// open begins to follow the one directory in which a server runs, if there is one.
func (f *follower) open(r Request) error {
	for _, dir := range r.WAL {
		root, err := openIn(r.Volumes, dir)
		if err != nil {
			continue // it was removed since the snapshot
		}
		reader, err := pgwal.Open(root)
		if err == nil && f.reader == nil {
			f.root, f.reader = root, reader
			f.start = snapshot.WALStart{Dir: dir, Timeline: reader.Timeline(), SegmentSize: reader.SegmentSize()}
			continue
		}
		if err == nil {
			reader.Close()
		}
		_ = root.Close()
		if errors.Is(err, pgwal.ErrNotRunning) {
			continue
		}
		if f.reader != nil {
			err = errors.New("there are two databases, in " + f.start.Dir + " and " + dir)
		}
		f.close()
		return err
	}
	return nil
}

func (f *follower) close() {
	if f.root != nil {
		f.reader.Close()
		_ = f.root.Close()
	}
	*f = follower{}
}

// openIn opens the directory at a path of a stream. No symbolic link leads out of it.
func openIn(volumes []Volume, dir string) (*os.Root, error) {
	name, rest, _ := strings.Cut(dir, "/")
	i := slices.IndexFunc(volumes, func(v Volume) bool { return v.Name == name })
	if i < 0 {
		return nil, os.ErrNotExist
	}
	volume, err := os.OpenRoot(volumes[i].Dir)
	if err != nil {
		return nil, err
	}
	defer volume.Close()
	return volume.OpenRoot(path.Clean("./" + rest))
}
