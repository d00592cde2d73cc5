package project

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// site is a swarm with one node, and a service that mounts ./p. The node does what projectfiles.Merge predicts; the
// tests of agent/worker/seed show that a real one does, too.
type site struct {
	*testing.T
	// of05 has the swarm store seeds as 0.5 did, without origins.
	of05, olderDefaults bool
	readOnly, removes   bool
	// hashesLittle makes the node report only the size of an edited file, as it does for a large one.
	hashesLittle bool
	// covers adds an unnamed volume at /p/uploads.
	covers bool
	// more is another mount, in the long syntax.
	more string
	// isUpgrading keeps the swarm at the last release's level, where it has no record of its paths.
	isUpgrading bool
	paths       map[string]state.PathRecord
	// updated is the time of the service's last update.
	updated time.Time
	// otherNodes is how many nodes there are without the volume. imported has the user create it.
	otherNodes int
	imported   bool

	secrets []swarm.Secret
	// history has the spec of each deploy that has changed it. report is that of the last deploy.
	history []swarm.ServiceSpec
	report  Report

	// files has the content of each file in the volume; it is nil until that exists.
	files  map[string]string
	labels map[string]string
	record projectfiles.Contents
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) data(id string) []byte {
	return s.secrets[slices.IndexFunc(s.secrets, func(o swarm.Secret) bool { return o.ID == id })].Spec.Data
}

func (s *site) List(id string) (projectfiles.Files, error) {
	return projectfiles.Read(bytes.NewReader(s.data(id)))
}

func (s *site) Read(id string, names []string) (map[string][]byte, error) {
	contents := map[string][]byte{}
	if len(names) == 0 {
		return contents, nil
	}
	return contents, readContents(bytes.NewReader(s.data(id)), contents)
}

// contents compares the volume with its record.
func (s *site) contents() projectfiles.Contents {
	c := s.record
	c.Changed = projectfiles.Files{}
	for name, content := range s.files {
		hash, _ := projectfiles.Hash(strings.NewReader(content))
		if c.Sent[name].Hash != hash {
			c.Changed[name] = projectfiles.Entry{Kind: projectfiles.File, Hash: hash, Size: int64(len(content))}
		}
	}
	for name, e := range c.Sent {
		if _, exists := s.files[name]; !exists && e.Kind == projectfiles.File {
			c.Changed[name] = projectfiles.Entry{}
		}
	}
	c.HoldsData = c.HoldsData || len(c.Changed) > 0
	return c
}

func (s *site) swarm() *Swarm {
	w := &Swarm{
		TodaysDefaults: !s.olderDefaults, RemovesLeftovers: s.removes,
		Secrets: s.secrets, Archives: s, Nodes: make([]Node, 1+s.otherNodes),
		Deployed: map[string]swarm.ServiceSpec{}, Volumes: map[string]string{}, Seeded: map[string]string{},
	}
	w.Level, w.Paths = state.Level, s.paths
	if s.isUpgrading {
		w.Level = state.Oldest
	}
	w.updated = map[string]time.Time{"s_a": s.updated}
	if len(s.history) > 0 {
		w.Deployed["s_a"] = s.history[len(s.history)-1]
	}
	if s.files != nil {
		w.Volumes["s_p"], w.Seeded["s_p"] = "./p", s.labels[state.LabelSeeded]
		if s.imported {
			w.Volumes["s_p"] = ""
		}
		n, contents := &w.Nodes[0], s.contents()
		for name, e := range contents.Changed {
			if s.hashesLittle && e.Size != contents.Sent[name].Size {
				e.Hash = ""
				contents.Changed[name] = e
			}
		}
		encoded, err := contents.Encode()
		s.must(err)
		n.Contents, n.ChangedFiles = map[string][]byte{"s_p": encoded}, map[string]map[string]string{"s_p": {}}
		for name := range contents.Changed {
			n.ChangedFiles["s_p"][name] = contents.Sent[name].Hash
		}
	}
	return w
}

// newCheckout returns a project whose ./p has files, in the form of writeCheckout. git tracks those that begin with +.
// Without any, the project has no .git.
func (s *site) newCheckout(files string) string {
	var all, tracked []string
	for file := range strings.FieldsSeq(files) {
		file, isTracked := strings.CutPrefix(file, "+")
		all = append(all, "p/"+file)
		if name, _, _ := strings.Cut(file, "="); isTracked {
			tracked = append(tracked, "p/"+name)
		}
	}
	dir := writeCheckout(s.T, strings.Join(all, " "))
	if tracked != nil {
		s.git(dir, "init", "-q", "--template=")
		s.git(dir, append([]string{"add", "-f"}, tracked...)...)
	}
	return dir
}

func (s *site) git(dir string, args ...string) {
	s.Helper()
	cmd := exec.Command(skiptest.Program(s.T, "git", "git"), args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_AUTHOR_NAME=Ada", "GIT_COMMITTER_NAME=Ada",
		"EMAIL=ada@example.com")
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("git %s: %v\n%s", args, err, out)
	}
}

func (s *site) deploy(files string) (restarts bool) { return s.deployFrom(s.newCheckout(files)) }

// deployFrom reports whether the deploy has replaced the task.
func (s *site) deployFrom(dir string) (restarts bool) {
	s.Helper()
	restarts, refusal := s.try(dir)
	s.must(refusal)
	return restarts
}

// refuses expects the refusal of a deploy, with some parts, and returns it.
func (s *site) refuses(dir string, parts ...string) string {
	s.Helper()
	_, refusal := s.try(dir)
	if refusal == nil {
		s.Fatalf("the deploy is not refused: %+v", s.report.Files)
	}

	for _, part := range append(parts, "c.yml:2: service a: ") {
		if !strings.Contains(refusal.Error(), part) {
			s.Errorf("the refusal lacks %q: %v", part, refusal)
		}
	}
	return refusal.Error()
}

// try deploys a checkout, unless a change cannot arrive.
func (s *site) try(dir string) (restarts bool, refusal error) {
	s.Helper()
	mount := "./p:/p"
	if s.readOnly {
		mount += ":ro"
	}
	if s.covers {
		mount += "', '/p/uploads"
	}
	file := filepath.Join(dir, "c.yml")
	s.must(os.WriteFile(file, []byte("services:\n  "+a("'"+mount+"', "+s.more)), 0o644))
	var refused error
	stack, err := compose.Load(s.Context(), compose.Source{
		Files: []string{file}, Stack: "s", Rules: validate.Rules{}, Machine: compose.Machine{Remote: true},
		Adapt: func(p *compose.Project) { s.report, refused = Adapt(p, s.swarm()) },
	})
	s.must(errors.Join(err, refused))
	for _, f := range s.report.Files {
		refusal = errors.Join(refusal, f.Refusal)
	}
	if refusal != nil {
		return false, refusal
	}

	if !s.isUpgrading {
		s.paths = s.report.Paths
	}

	spec := stack.Services[0].Spec
	for _, r := range spec.TaskTemplate.ContainerSpec.Secrets {
		r.SecretID = r.SecretName
		if !stack.Secrets[0].External {
			r.SecretID = s.store(stack.Secrets[0].Spec)
			r.SecretName = r.SecretID
		}
	}
	return s.run(spec), nil
}

// store returns the name and ID of the version with a secret's content.
func (s *site) store(spec swarm.SecretSpec) string {
	if s.of05 {
		spec.Data = s.withoutOrigins(spec.Data)
	}
	for _, have := range s.secrets {
		if bytes.Equal(have.Spec.Data, spec.Data) {
			return have.ID
		}
	}
	spec.Labels[state.LabelVersionOf] = spec.Name
	spec.Name += fmt.Sprint("-", len(s.secrets))
	created := swarm.Meta{CreatedAt: time.Unix(1e9+int64(len(s.secrets)), 0)}
	s.secrets = append(s.secrets, swarm.Secret{ID: spec.Name, Meta: created, Spec: spec})
	return spec.Name
}

// withoutOrigins returns a seed with the marks of 0.5.
func (s *site) withoutOrigins(seed []byte) []byte {
	var old bytes.Buffer
	r := tar.NewReader(bytes.NewReader(seed))
	w := tar.NewWriter(&old)
	for h, err := r.Next(); err != io.EOF; h, err = r.Next() {
		s.must(err)
		projectfiles.Mark(h, projectfiles.Marks{NeverAdded: projectfiles.MarksOf(h).Origin == projectfiles.Ignored})
		s.must(w.WriteHeader(h))
		_, err = io.Copy(w, r)
		s.must(err)
	}
	s.must(w.Close())
	return old.Bytes()
}

// rollBack restores an entry of the history, and returns its plan.
func (s *site) rollBack(index int) []FileChanges {
	plan := s.swarm().rollback(s.history[index : index+1])
	s.run(s.history[index])
	return plan
}

// run gives the service a spec.
func (s *site) run(spec swarm.ServiceSpec) (restarts bool) {
	if n := len(s.history); n > 0 && fmt.Sprint(uses(s.history[n-1])) == fmt.Sprint(uses(spec)) {
		return false
	}
	s.history = append(s.history, spec)
	c := spec.TaskTemplate.ContainerSpec
	for _, m := range c.Mounts {
		if s.files == nil {
			s.files, s.labels = map[string]string{}, m.VolumeOptions.Labels
		}
		if seed := state.SeedOf(c, m); seed != nil {
			s.merge(seed.SecretID)
		}
	}
	return true
}

func uses(spec swarm.ServiceSpec) (all []any) {
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		all = append(all, m.Source, m.ReadOnly, state.ProjectPath(m), state.IsSeeded(m))
	}
	for _, r := range spec.TaskTemplate.ContainerSpec.Secrets {
		all = append(all, r.SecretName)
	}
	return all
}

func (s *site) merge(id string) {
	want, err := s.List(id)
	s.must(err)
	contents := map[string][]byte{}
	s.must(readContents(bytes.NewReader(s.data(id)), contents))
	have := s.contents()
	have.HoldsData = have.HoldsData || projectfiles.NewMerge(have, want).KeepsFiles()
	if !have.HoldsData { // a new copy, on any node
		have, s.files = projectfiles.Contents{}, map[string]string{}
	}
	merge := projectfiles.NewMerge(have, want)
	changes, sent := merge.Changes(), maps.Clone(want)
	for _, name := range slices.Concat(changes.Added, changes.Replaced) {
		s.files[name] = string(contents[name])
	}
	for _, name := range changes.Removed {
		delete(s.files, name)
	}
	for _, name := range slices.Concat(changes.Held, changes.Conflicts) {
		delete(sent, name)
		if before, wasSent := have.Sent[name]; wasSent && want[name].Kind != "" {
			sent[name] = before
		}
	}
	for name, e := range have.Sent {
		if merge.Keeps(name) {
			e.Stray = true
			sent[name] = e
		}
	}
	s.record = projectfiles.Contents{Version: id, Sent: sent, HoldsData: have.HoldsData}
}

// write has a task write NAME=CONTENT, or remove -NAME.
func (s *site) write(files string) {
	for file := range strings.FieldsSeq(files) {
		name, content, _ := strings.Cut(file, "=")
		if name, removes := strings.CutPrefix(name, "-"); removes {
			delete(s.files, name)
		} else {
			s.files[name] = content
		}
	}
	s.record.HoldsData = true
}

// expect compares the volume's files, except for those that begin with .git.
func (s *site) expect(want string) {
	s.Helper()
	var got []string
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		if !strings.HasPrefix(path.Base(name), ".git") {
			got = append(got, name+"="+s.files[name])
		}
	}
	if strings.Join(got, " ") != want {
		s.Fatalf("the volume has\n%s, want\n%s", strings.Join(got, " "), want)
	}
}

// expectPlan looks for parts of the last deploy's report. A part that begins with "!" must be missing.
func (s *site) expectPlan(parts ...string) {
	s.Helper()
	got := fmt.Sprintf("%+v %+v", s.report.Files, s.report.Conversions)
	for _, part := range parts {
		if part, unwanted := strings.CutPrefix(part, "!"); strings.Contains(got, part) == unwanted {
			s.Errorf("want %q (%t) in %s", part, !unwanted, got)
		}
	}
}

func (s *site) deployUnchanged(files string) {
	s.Helper()
	if s.deploy(files) {
		s.Errorf("the task is replaced for %s", files)
	}
}
