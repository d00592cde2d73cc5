package project

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/caches"
	"github.com/meshswarm/meshswarm/state/feature"
)

// A database in a checkout is usually the developer's own. One that git tracks belongs to the project, so it is sent
// like any other file until a task changes it.

// sqliteHeader begins each database of SQLite.
const sqliteHeader = "SQLite format 3\x00"

// isDatabase reports whether a file is a database, or the journal of one.
func isDatabase(file string) bool {
	if owner, isJournal := caches.DatabaseOf(file); isJournal {
		return isDatabase(owner) || (isMissing(owner) && caches.MayBeDatabase(filepath.Base(owner)))
	}
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // opening a named pipe would block
		return false
	}

	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()

	head, _ := io.ReadAll(io.LimitReader(f, int64(len(sqliteHeader))))
	return string(head) == sqliteHeader || (len(head) > 0 && caches.IsDatabase(filepath.Base(file)))
}

// isLogOrDatabase reports whether programs write a local file, by its name or its content.
func isLogOrDatabase(file string) bool {
	name := filepath.Base(file)
	return caches.IsLog(name) || caches.MayBeDatabase(name) || isDatabase(file)
}

// isPartOfDatabase reports whether a database's file is of no use without others. Mixed with a task's files, it would
// corrupt the database.
func isPartOfDatabase(file string) bool {
	_, isJournal := caches.DatabaseOf(file)
	return isJournal || caches.MarksServerDir(filepath.Base(file))
}

// sendsDatabase reports whether a database is sent.
func (o *origins) sendsDatabase(at position) bool {
	return o.sendsDatabases && o.isProjectsDatabase(at.name, at.file) && !isPartOfDatabase(at.file)
}

// isProjectsDatabase reports whether git tracks a database, and tasks have not begun their own under its name.
func (o *origins) isProjectsDatabase(name, file string) bool {
	tasksHaveOwn := o.written[name].Kind != "" && o.before[name].Kind == ""
	return o.tracks(file) && !tasksHaveOwn
}

// sendsDatabases reports whether the volume of a place gets the databases that git tracks. A node of 0.7 would replace
// one although a task has changed it through its journal.
func (a *adapter) sendsDatabases(p *place, volume string) bool {
	return feature.CheckoutFiles.At(a.swarm.Level) && !a.predatesRecord(p, volume)
}

// reportDatabases names the databases that a seed leaves out. Only a dry run mentions those that git ignores.
func (a *adapter) reportDatabases(s *succession) {
	a.reportTrackedDatabases(s.place, s.place.root, s.tree, s.fileOf)

	own := slices.DeleteFunc(slices.Clone(s.data), func(name string) bool {
		return s.origins.isProjectsDatabase(name, s.fileOf(name))
	})
	if len(own) == 0 {
		return
	}
	isListed := !slices.ContainsFunc(own, func(name string) bool { return !s.origins.ignores(s.fileOf(name)) })
	text := "this machine's databases are not sent: " + List(own)
	a.Conversions = append(a.Conversions, Conversion{Do: "skip", Path: s.place.root, Text: text, Known: isListed})
}

// reportTrackedDatabases refuses to leave out a database that git tracks, or warns if an upgrade is the cause.
func (a *adapter) reportTrackedDatabases(p *place, root string, t *tree, fileOf func(name string) string) {
	for _, name := range t.data {
		file := fileOf(name)
		holdsNothing := isBlank(file) || strings.HasSuffix(name, "-shm") // SQLite rebuilds that index
		if !t.origins.isProjectsDatabase(name, file) || holdsNothing {
			continue
		}

		if !isPartOfDatabase(file) {
			a.warn(root, fmt.Sprintf("the database %s is not sent yet: %s. It never replaces one that a task has "+
				"written", fromHere(file), a.whenSent()))
			continue
		}

		text := fmt.Sprintf("git tracks %s, but a database cannot be sent in several files: close it and commit one "+
			"file or a dump, or run `git rm --cached %s`", fromHere(file), shellWord(fromHere(file)))
		if t.origins.sendsDatabases {
			a.refuse(p, root, "%s", text)
		} else {
			a.warn(root, text)
		}
	}
}
