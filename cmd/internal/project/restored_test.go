package project

import (
	"maps"
	"testing"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// snapshot returns a function that brings the present files back, with the record that a node rebuilds from their
// stamps.
func (s *site) snapshot() (restore func()) {
	files, sent := maps.Clone(s.files), maps.Clone(s.record.Sent)
	delete(sent, projectfiles.Top)
	for name, e := range sent {
		e.Stray = !e.IsTracked()
		sent[name] = e
	}

	return func() {
		s.files, s.record = files, projectfiles.Contents{Sent: sent, HoldsData: true}
	}
}

func TestRestoreKeepsNoFileThatGitHasDeleted(t *testing.T) {
	for name, c := range map[string]struct{ deploysCommit, isStopped bool }{
		"deployed as untracked only": {},
		"also as tracked":            {deploysCommit: true},
		"in a stopped stack":         {isStopped: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &site{T: t}
			dir := s.commit("+app=1 +old=1 +older=1 +oldest=1 late=1")
			remove := func(file string) {
				s.git(dir, "rm", "-q", file)
				s.git(dir, "commit", "-qm", "Remove")
				s.deployFrom(dir)
			}
			s.deployFrom(dir)
			s.write("data=t")
			restore := s.snapshot()

			s.git(dir, "add", "p/late")
			s.git(dir, "commit", "-qm", "Add")
			if c.deploysCommit {
				remove("p/oldest")
			} else {
				s.git(dir, "rm", "-q", "p/oldest")
			}
			remove("p/late")
			remove("p/older")

			deployed := s.record.Version
			restore()
			if !c.isStopped {
				s.merge(deployed)
				s.expect("app=1 data=t old=1")
			}

			remove("p/old")
			s.expect("app=1 data=t")
		})
	}
}
