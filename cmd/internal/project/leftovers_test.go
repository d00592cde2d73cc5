package project

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

const (
	ignoresMedia = `+.gitignore=media/*\n!.gitkeep +media/.gitkeep `
	ignoresDist  = `+.gitignore=dist\nuploads\n*.min.js `
)

var stories = map[string]func(s *site){
	"a fresh clone deletes no upload": func(s *site) {
		s.deploy(ignoresMedia + "+app=1 +old=1 media/a=1 notes=1")
		const ignoresNotes = `+.gitignore=media/*\n!.gitkeep\nnotes +media/.gitkeep `
		s.deployUnchanged(ignoresMedia + "+app=1 +old=1 notes=1")
		s.refuses(s.newCheckout(ignoresMedia+"+app=2"), ": ./p/notes. ", "once with --remove-leftovers", ".gitignore")
		s.deploy(ignoresNotes + "+app=2")
		s.expect("app=2 media/a=1 notes=1")
		s.expectPlan("Replaced:[./p/.gitignore ./p/app] Removed:[./p/old]", "Leftovers:[./p/media/a ./p/notes]")
		if s.record.HoldsData {
			s.Error("the leftovers tie the volume to its node")
		}
	},
	"a rollback restores what the flag has removed": func(s *site) {
		s.deploy(ignoresMedia + "media/a=1")
		s.removes = true
		s.deploy(ignoresMedia)
		s.expect("")
		s.expectPlan("Removed:[./p/media/a]", "Leftovers:[]")
		s.deployUnchanged(ignoresMedia)
		s.removes = false
		s.write("media/b=t")
		s.deploy(ignoresMedia + "+app=1 media/a=1")
		s.expect("app=1 media/b=t")
		s.report.Files = s.rollBack(0)
		s.expect("media/a=1 media/b=t")
		s.expectPlan("Added:[./p/media/a] Replaced:[] Removed:[./p/app]")
	},
	"the flag spares data": func(s *site) {
		s.deploy(ignoresDist + "dist/old=1 uploads/a=1 edited=1")
		s.write("uploads/b=t edited=t")
		s.removes = true
		s.deploy(ignoresDist)
		s.expect("edited=t uploads/a=1 uploads/b=t")
	},
	"an undo removes an untracked file that the deploy has added": func(s *site) {
		s.deploy("+app=1")
		s.write("upload=t")
		s.deploy("+app=1 broken=1")
		s.rollBack(0)
		s.expect("app=1 upload=t")
	},
	"leftovers outlive their stack": func(s *site) {
		s.deploy(ignoresMedia + "media/a=1")
		s.history, s.secrets = nil, nil
		s.deploy(ignoresMedia + "+app=1")
		s.deploy(ignoresMedia + "+app=2")
		s.expect("app=2 media/a=1")
		s.removes = true
		s.deploy(ignoresMedia + "+app=2")
		s.expect("app=2")
	},
	"a checkout without git and .gitignore changes no origin": func(s *site) {
		s.deploy(ignoresMedia + "+app=1 media/a=1 notes=1")
		s.deploy("app=2 media/a=1 media/b=1 notes=1")
		s.refuses(s.newCheckout(ignoresMedia+"+app=2"), ": ./p/notes. ")
		s.deploy(ignoresMedia + "+app=2 notes=1")
		s.expect("app=2 media/a=1 media/b=1 notes=1")
	},
	"a project without git loses what it removes": func(s *site) {
		s.deploy(".gitignore=log a=1 b=1 log=1")
		s.deploy(".gitignore=log a=1")
		s.expect("a=1 log=1")
	},
	"a file that git ignores by now stays": func(s *site) {
		s.deploy("+media/a=1")
		s.deploy(ignoresMedia)
		s.expect("media/a=1")
	},
	"a file that was committed and then deleted goes": func(s *site) {
		dir := s.newCheckout("+app=1 rule=1")
		s.deployFrom(dir)
		s.git(dir, "add", "p/rule")
		s.git(dir, "commit", "-qm", "Add")
		if s.deployFrom(dir) {
			s.Error("a commit replaces the task")
		}
		s.git(dir, "rm", "-q", "p/rule")
		s.git(dir, "commit", "-qm", "Remove")
		s.deployFrom(dir)
		s.expect("app=1")
	},
	"a build arrives whole beside uploads": func(s *site) {
		s.deploy(ignoresDist + "dist/index=1 dist/assets/1=1 uploads/mine=1")
		s.write("uploads/theirs=t")
		s.deploy(ignoresDist + "dist/index=2 dist/assets/2=2 uploads/mine=1 uploads/more=2 +uploads/logo=2 +a.min.js=2")
		s.expect("a.min.js=2 dist/assets/1=1 dist/assets/2=2 dist/index=2 uploads/logo=2 uploads/mine=1 " +
			"uploads/theirs=t")
		s.expectPlan("Held:[./p/uploads/more]", "Warnings:[]")
	},
	"a new ignored file arrives once git tracks it": func(s *site) {
		s.deploy(ignoresDist + "dist/a=1")
		s.write("dist/state=t")
		s.deploy(ignoresDist + "dist/a=1 dist/settings=2")
		s.deployUnchanged(ignoresDist + "dist/a=1 dist/settings=2")
		s.expect("dist/a=1 dist/state=t")
		s.deploy(ignoresDist + "dist/a=1 +dist/settings=2")
		s.expect("dist/a=1 dist/settings=2 dist/state=t")
	},
	"a repository that ignores the whole project is not its own": func(s *site) {
		for _, content := range []string{"1", "2"} {
			dir := s.newCheckout("app=" + content)
			s.git(filepath.Dir(dir), "init", "-q")
			s.must(os.WriteFile(filepath.Join(dir, "../.gitignore"), []byte("*"), 0o644))
			s.deployFrom(dir)
			s.write("upload=t")
		}
		s.expect("app=2 upload=t")
	},
	"an upgrade restarts nothing, and then loses nothing": func(s *site) {
		s.of05 = true
		dir := s.newCheckout(ignoresMedia + "+app=1 +old=1 media/a=1 notes=1 empty/")
		s.git(dir, "commit", "-qm", "Add")
		s.deployFrom(dir)
		s.of05 = false
		s.must(os.Remove(filepath.Join(dir, "p/media/a")))
		s.must(os.Remove(filepath.Join(dir, "p/empty")))
		if s.deployFrom(dir) {
			s.Error("the task is replaced")
		}
		s.git(dir, "rm", "-q", "p/old")
		s.deployFrom(dir)
		s.expect("app=1 media/a=1 notes=1")
	},
	"a directory that started empty receives only tracked files": func(s *site) {
		s.deploy("+.gitkeep")
		s.deployUnchanged("+.gitkeep tmp/segment=1 app.log=1")
		s.write("data=t")
		s.deploy("+.gitkeep +rule=1 tmp/segment=1")
		s.deploy("+.gitkeep +rule=2 tmp/segment=1")
		s.deploy(".gitkeep rule=3 tmp/segment=1")
		s.expect("data=t rule=3")
		s.readOnly = true
		s.deploy("+rule=4")
		s.expect("data=t rule=4")
		s.expectPlan("it stays in volume s_p")
	},
	"without git it receives nothing once it has data": func(s *site) {
		s.deploy(".gitkeep")
		s.write("data=t")
		s.refuses(s.newCheckout(".gitkeep segment=1"), "./p/segment", ".gitignore")
		s.deployUnchanged("../.gitignore=segment .gitkeep segment=1")
	},
	"it is sent if it is read-only and still empty": func(s *site) {
		s.deploy("+.gitkeep")
		s.readOnly = true
		s.deploy("+.gitkeep +rule=1")
		if c := s.history[1].TaskTemplate.ContainerSpec; len(c.Mounts) > 0 || !state.HasArchiveAt(c, "/p") {
			s.Errorf("%+v", c)
		}
		s.deployUnchanged("+.gitkeep +rule=1")
	},
	"a stack with older defaults receives them, too": func(s *site) {
		s.olderDefaults = true
		s.deploy("+.gitkeep")
		s.write("data=t")
		s.deployUnchanged("+.gitkeep")
		s.deploy("+.gitkeep +rule=1")
		s.expect("data=t rule=1")
	},
	"a stored spec without its seed does not end the edits": func(s *site) {
		s.olderDefaults = true
		s.deploy(ignoresMedia + "+app=1 media/a=1")
		older := s.history[0]
		c := *older.TaskTemplate.ContainerSpec
		options := *c.Mounts[0].VolumeOptions
		options.Labels = map[string]string{state.LabelProjectPath: "./p"}
		c.Mounts, c.Secrets = slices.Clone(c.Mounts), nil
		c.Mounts[0].VolumeOptions, older.TaskTemplate.ContainerSpec = &options, &c
		s.run(older)
		s.write("media/b=t")
		s.deploy(ignoresMedia + "+app=2")
		s.expect("app=2 media/a=1 media/b=t")
	},
}

func TestFilesOfVolumes(t *testing.T) {
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			story(&site{T: t})
		})
	}
}

// Two laptops build and run a project, and they and CI deploy it, while tasks store uploads, data and a cache.
func TestCheckoutsModel(t *testing.T) {
	for seed := range uint64(skiptest.Rounds(6, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &checkoutsModel{site: &site{T: t}, Rand: rand.New(rand.NewPCG(seed, 0)), written: map[string]string{}}
			m.tracked, m.laptops = map[string]string{"app": "0"}, []map[string]string{{"media/first": "0"}, {}}
			m.deployCheckout(m.laptops[0])
			for step := range 24 {
				m.step(fmt.Sprint(step + 1))
				m.check()
			}
		})
	}
}

type checkoutsModel struct {
	*site
	*rand.Rand
	// tracked is in every checkout, laptops has the untracked files of each, and written what tasks have written.
	tracked, written map[string]string
	laptops          []map[string]string
	// releases has the volume's files after each entry of the history, without those that tasks have written.
	releases []map[string]string
}

func (m *checkoutsModel) step(value string) {
	laptop := m.laptops[m.IntN(len(m.laptops))]
	switch m.IntN(9) {
	case 0:
		m.tracked[[]string{"app", "src/a", "media/logo"}[m.IntN(3)]] = value
		delete(m.tracked, []string{"src/a", "media/logo", ""}[m.IntN(3)])
	case 1:
		maps.DeleteFunc(laptop, func(name, _ string) bool { return strings.HasPrefix(name, "dist/") })
		laptop["dist/index"], laptop["dist/assets/"+value], laptop["dist/cache/pack"] = value, value, value
		m.deployCheckout(laptop)
	case 2: // it runs the project
		laptop["media/"+value], laptop["data/segment"+value], laptop["data/app.log"] = value, value, value
	case 3, 4:
		name := []string{"media/upload" + value, "data/app.log", "dist/cache/pack", "session"}[m.IntN(4)]
		m.written[name] = "task" + value
		m.write(name + "=task" + value)
	case 5:
		m.deployCheckout(laptop)
	case 6, 7:
		m.removes = m.IntN(3) == 0
		m.deployCheckout(nil)
		m.removes = false
	case 8:
		m.rollBackTo(m.IntN(len(m.history)))
	}
}

// hasData reports whether a task has written in the top-level directory of a file.
func (m *checkoutsModel) hasData(name string) bool {
	dir, _, _ := strings.Cut(name, "/")
	if dir == "dist" {
		return m.written["dist/cache/pack"] != "" && name == "dist/cache/pack"
	}
	return slices.ContainsFunc(slices.Collect(maps.Keys(m.written)), func(written string) bool {
		return strings.HasPrefix(written, dir+"/")
	})
}

func isTrackedInModel(name string) bool {
	return slices.Contains([]string{".gitignore", "app", "src/a", "media/logo"}, name)
}

func (m *checkoutsModel) deployCheckout(untracked map[string]string) {
	files := `+.gitignore=dist/\n/data\nmedia/*`
	for name, content := range m.tracked {
		files += " +" + name + "=" + content
	}
	for name, content := range untracked {
		files += " " + name + "=" + content
	}
	before := maps.Clone(m.files)
	dir := m.newCheckout(files)
	m.Log("deploy", m.removes, files)
	if m.deployFrom(dir) {
		m.releases = append(m.releases, maps.Clone(m.files))
	}
	all := slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(m.files)),
		slices.Collect(maps.Keys(untracked)), slices.Collect(maps.Keys(m.tracked)))
	for _, name := range all {
		want := before[name]
		switch {
		case name == ".gitignore", m.written[name] != "":
			continue
		case isTrackedInModel(name):
			want = m.tracked[name]
		case before[name] != "" && untracked[name] != "":
			want = untracked[name]
		case m.hasData(name):
		case untracked[name] != "", m.removes:
			want = untracked[name]
		}
		if m.files[name] != want {
			m.Fatalf("%s has %q, want %q; it had %q", name, m.files[name], want, before[name])
		}
	}
	if m.IntN(4) == 0 && m.deployFrom(dir) {
		m.Fatal("an unchanged deploy replaces the task")
	}
}

func (m *checkoutsModel) rollBackTo(index int) {
	m.Log("roll back to", index)
	m.rollBack(index)
	if len(m.history) > len(m.releases) {
		m.releases = append(m.releases, maps.Clone(m.files))
	}
	for name, want := range m.releases[index] {
		isRestored := isTrackedInModel(name) || !m.hasData(name)
		if isRestored && m.written[name] == "" && m.files[name] != want {
			m.Fatalf("%s has %q, want %q", name, m.files[name], want)
		}
	}
}

func (m *checkoutsModel) check() {
	for name, content := range m.written {
		if m.files[name] != content {
			m.Fatalf("a task's %s has %q", name, m.files[name])
		}
	}
	if build := m.files["dist/index"]; build != "" && m.files["dist/assets/"+build] != build {
		m.Fatalf("half of build %s: %v", build, m.files)
	}
	if len(m.written) == 0 && m.record.HoldsData {
		m.Fatal("no task has written, but the volume is tied to its node")
	}
}
