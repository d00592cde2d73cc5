package snapshot

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Selective is a Sink that needs the content of only some files. Restore does not read the blocks of the others; other
// senders deliver them all the same.
type Selective interface {
	Sink
	// Needs reports whether the sink needs the blocks of a file. The answer does not change during a pass.
	Needs(path string) bool
}

// Needs reports whether a sink needs the blocks of a file.
func Needs(sink Sink, path string) bool {
	s, selective := sink.(Selective)
	return !selective || s.Needs(path)
}

// Within reports whether path is dir, or below it.
func Within(path, dir string) bool { return path == dir || Below(path, dir) }

// Lister is a Selective that calls a function for each entry, and needs no content.
type Lister func(*Entry)

// Entry implements Sink.
func (l Lister) Entry(e *Entry) error {
	l(e)
	return nil
}

// Block implements Sink.
func (Lister) Block(int64, []byte) error { return nil }

// Hole implements Sink.
func (Lister) Hole(_, _ int64) error { return nil }

// End implements Sink.
func (Lister) End() error { return nil }

// Needs implements Selective.
func (Lister) Needs(string) bool { return false }

// Extract sends a part of a volume to sink: the paths, all that is below them, and the directories that lead to them.
// read sends the whole volume in a snapshot to the Selective that it gets, and returns that sink's errors.
//
// A hard link to a file outside the part becomes a copy of that file. Such links come last, out of order, and need a
// second call of read. If a path is missing, the error wraps ErrNoPath, and End is not called.
func Extract(paths []string, read func(Sink) error, sink Sink) error {
	within := func(path string) bool {
		return slices.ContainsFunc(paths, func(dir string) bool { return Within(path, dir) })
	}
	missing := slices.Clone(paths)
	links := map[string][]Entry{} // by their targets
	err := (&filter{sink: sink, paths: paths, needs: within, choose: func(e *Entry) *Entry {
		missing = slices.DeleteFunc(missing, func(path string) bool { return path == e.Path })
		switch {
		case !within(e.Path) && !slices.ContainsFunc(paths, func(path string) bool { return Below(path, e.Path) }):
			return nil
		case e.Type == HardLink && !within(e.Link):
			links[e.Link] = append(links[e.Link], *e)
			return nil
		}
		return e
	}}).run(read)
	if err != nil {
		return err
	} else if len(missing) > 0 {
		return fmt.Errorf("%q: %w", missing[0], ErrNoPath)
	}
	if len(links) > 0 {
		if err := extractLinks(links, read, sink); err != nil {
			return err
		}
	}
	return sink.End()
}

// extractLinks sends each target under the name of its first link, and then the other links as links to that.
func extractLinks(links map[string][]Entry, read func(Sink) error, sink Sink) error {
	targets, found := slices.SortedFunc(maps.Keys(links), ComparePaths), 0
	needs := func(path string) bool { return links[path] != nil }
	err := (&filter{sink: sink, paths: targets[len(targets)-1:], needs: needs, choose: func(e *Entry) *Entry {
		if !needs(e.Path) || e.Type == Dir || e.Type == HardLink {
			return nil
		}
		found++
		renamed := *e
		renamed.Path = links[e.Path][0].Path
		return &renamed
	}}).run(read)
	if err == nil && found < len(targets) {
		err = damaged("a hard link leads to no file")
	}
	for _, target := range targets {
		for _, e := range links[target][1:] {
			e.Link = links[target][0].Path
			if err == nil {
				err = sink.Entry(&e)
			}
		}
	}
	return err
}

// errEnough ends a pass of which a filter needs no more.
var errEnough = errors.New("the rest of the pass is not needed")

// filter is a Selective that passes on some entries with their blocks, but not the end of the pass.
type filter struct {
	sink Sink
	// The filter stops the pass when it is beyond all paths.
	paths []string
	needs func(path string) bool
	// choose returns what sink gets in place of an entry, or nil.
	choose  func(*Entry) *Entry
	passing bool
}

func (f *filter) run(read func(Sink) error) error {
	if err := read(f); !errors.Is(err, errEnough) {
		return err
	}
	return nil
}

func (f *filter) Needs(path string) bool { return f.needs(path) }

func (f *filter) Entry(e *Entry) error {
	if !slices.ContainsFunc(f.paths, func(p string) bool { return ComparePaths(e.Path, p) < 0 || Within(e.Path, p) }) {
		return errEnough
	}
	e = f.choose(e)
	f.passing = e != nil
	if !f.passing {
		return nil
	}
	return f.sink.Entry(e)
}

func (f *filter) Block(index int64, data []byte) error {
	if !f.passing {
		return nil
	}
	return f.sink.Block(index, data)
}

func (f *filter) Hole(index, count int64) error {
	if !f.passing {
		return nil
	}
	return f.sink.Hole(index, count)
}

func (f *filter) End() error { return nil }
