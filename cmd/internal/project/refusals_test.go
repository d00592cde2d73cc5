package project

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// The two ways out of a conflict.
const (
	fetch     = "to keep the task's version"
	overwrite = "to overwrite it"
)

// follow runs the commands that a refusal has for a way out.
func (s *site) follow(refusal, way string) {
	s.Helper()
	inVolume := func(at string) string { return strings.TrimPrefix(strings.TrimPrefix(at, "s_a:"), "/p/") }
	for _, match := range regexp.MustCompile(way+", run `([^`]*)`").FindAllStringSubmatch(refusal, -1) {
		words := strings.Fields(match[1])
		from, to := words[len(words)-2], words[len(words)-1]
		switch {
		case words[0] == "rm":
			s.must(os.Remove(to))
		case strings.HasPrefix(match[1], "meshswarm exec s_a rm "):
			s.write("-" + inVolume(to))
		case strings.HasPrefix(from, "s_a:"):
			from = strings.TrimSuffix(inVolume(from), "/.")
			for name, content := range s.files {
				if rest, isCopied := strings.CutPrefix(name+"/", from+"/"); isCopied {
					s.must(os.WriteFile(filepath.Join(to, rest), []byte(content), 0o644))
				}
			}
		default:
			s.must(filepath.Walk(from, func(file string, info os.FileInfo, err error) error {
				if err != nil || info.IsDir() {
					return err
				}
				content, err := os.ReadFile(file)
				rest, _ := filepath.Rel(from, file)
				s.write(filepath.Join(inVolume(to), rest) + "=" + string(content))
				return err
			}))
		}
	}
}

func TestWaysOutOfConflicts(t *testing.T) {
	const (
		ignoresEnv = "+.gitignore=.env "
		firstBuild = ignoresDist + "dist/index.html=1 dist/1.js=1"
	)
	for name, c := range map[string]struct{ first, task, second, named, fetched, overwritten string }{
		"both edit": {
			"+app.js=1 +b=1", "app.js=1task", "+app.js=fix +b=2", "./p/app.js", "app.js=1task b=2", "app.js=fix b=2"},
		"both add":       {"+a=1", "new=task", "+a=1 +new=2", "./p/new", "a=1 new=task", "a=1 new=2"},
		"you remove":     {"+a=1 +old=1", "old=task", "+a=1", "./p/old", "a=1 old=task", "a=1"},
		"a task removes": {"+a=1 +setup=1", "-setup", "+a=1 +setup=22", "./p/setup", "a=1", "a=1 setup=22"},
		"ignored settings": {
			ignoresEnv + ".env=1", ".env=key", ignoresEnv + ".env=22", "./p/.env", ".env=key", ".env=22"},
		"a build beside a task's file": {
			firstBuild, "dist/stats=t", ignoresDist + "dist/index.html=2.js dist/2.js=2", "./p/dist/index.html",
			"dist/1.js=1 dist/index.html=1 dist/stats=t", "dist/1.js=1 dist/2.js=2 dist/index.html=2.js dist/stats=t"},
	} {
		for way, want := range map[string]string{fetch: c.fetched, overwrite: c.overwritten} {
			for node, hashesLittle := range map[string]bool{"hashes": false, "sizes": true} {
				t.Run(name+"/"+way+"/"+node, func(t *testing.T) {
					t.Parallel()
					s := &site{T: t, hashesLittle: hashesLittle}
					s.deploy(c.first)
					s.write(c.task)

					dir := s.newCheckout(c.second)
					s.follow(s.refuses(dir, c.named), way)
					s.deployFrom(dir)
					s.expect(want)
				})
			}
		}
	}
}

// commit returns a checkout whose tracked files are committed, with one more beside ./p.
func (s *site) commit(files string) string {
	dir := s.newCheckout(files + " +../README=1")
	s.git(dir, "commit", "-qm", "Add")
	return dir
}

// clone returns a fresh clone.
func (s *site) clone(dir string, options ...string) string {
	clone := filepath.Join(s.TempDir(), "shop")
	s.git(dir, append([]string{"clone", "-q", "--template=", "file://" + dir, clone}, options...)...)
	return clone
}

var refusals = map[string]func(s *site){
	"a dump that was sent by mistake goes, and takes no ignored file along": func(s *site) {
		dir := s.commit(ignoresDist + "+app=1 dump.sql=1 dist/index=1")
		s.deployFrom(dir)
		s.must(os.Remove(filepath.Join(dir, "p/dump.sql")))
		s.refuses(dir, "./p/dump.sql")

		s.removes = true
		s.deployFrom(s.clone(dir))
		s.expect("app=1 dist/index=1")

		s.removes = false
		s.deployFrom(dir)
	},
	"old hashed assets stay, and refuse nothing": func(s *site) {
		s.deploy(ignoresDist + "dist/index.html=1 dist/1.js=1")
		s.deploy(ignoresDist + "dist/index.html=2 dist/2.js=2")
		s.deployUnchanged(ignoresDist)
		s.expect("dist/1.js=1 dist/2.js=2 dist/index.html=2")
	},
	"a directory's last file goes": func(s *site) {
		dir := s.commit("+sub/page=1")
		s.deployFrom(dir)
		s.git(dir, "rm", "-q", "p/sub/page")
		s.git(dir, "commit", "-qm", "Remove")
		s.deployFrom(dir)
		s.expect("")
		if s.deployFrom(dir) {
			s.Error("the next deploy replaces the task")
		}
	},
	"a shallow clone asks whether it should": func(s *site) {
		dir := s.commit("+page=1")
		s.deployFrom(dir)
		s.git(dir, "rm", "-q", "p/page")
		s.git(dir, "commit", "-qm", "Remove")
		clone := s.clone(dir, "--depth=1")
		s.refuses(clone, "./p/page")

		s.removes = true
		s.deployFrom(clone)
		s.expect("")
	},
	"a sparse checkout and an ignored path change nothing": func(s *site) {
		dir := s.commit("+page=1 empty/")
		s.deployFrom(dir)
		if s.deployFrom(s.clone(dir, "--sparse")) {
			s.Error("the sparse checkout replaces the task")
		}

		s = &site{T: s.T}
		dir = s.commit("+../.gitignore=p upload=1")
		s.deployFrom(dir)
		s.removes = true
		if s.deployFrom(s.clone(dir)) {
			s.Error("the clone without the ignored path replaces the task")
		}
	},
	"a project that gets git keeps its uploads": func(s *site) {
		s.deploy("app=1 upload=1")
		s.refuses(s.commit("+app=2"), "./p/upload")
		s.deployFrom(s.commit("+app=2 +../.gitignore=upload"))
		s.expect("app=2 upload=1")
	},
	"a link takes the place of uploads": func(s *site) {
		s.deploy(ignoresDist + "uploads/a=1")
		s.refuses(s.newCheckout(ignoresDist+"uploads->/mnt"), "./p/uploads/a", "restore its directory")
	},
	"so does another mount": func(s *site) {
		s.deploy(ignoresDist + "uploads/a=1")
		s.covers = true
		s.refuses(s.newCheckout(ignoresDist+"uploads/"), "./p/uploads/a", "another mount")

		s.removes = true
		s.deploy(ignoresDist + "uploads/")
		s.expect("")
	},
	"each machine has its own state, without git": func(s *site) {
		s.deploy("state=1")
		s.write("state=task")
		s.refuses(s.newCheckout("state=22"), "list it in .gitignore")
		s.refuses(s.newCheckout(".gitignore=state state=22"), "source: ./p, target: /p, x-mount: volume")

		s.more = "{type: bind, source: ./p, target: /q, x-mount: volume}"
		s.deploy(".gitignore=state state=22")
		s.expect("state=task")
	},
	"any other file for a directory that started empty": func(s *site) {
		s.deploy("+.gitkeep")
		s.deployUnchanged("+../.gitignore=*.bin +.gitkeep state/a.bin=1 empty/ pg/PG_VERSION=1 pg/base=1")
		s.refuses(s.newCheckout("+.gitkeep logo.png=1"), "./p/logo.png", "`git add`")

		s.imported = true
		s.refuses(s.newCheckout("+.gitkeep logo.png=1"), "./p/logo.png", "`git add`")
		s.updated = time.Now().Add(time.Hour)
		s.deployUnchanged("+.gitkeep logo.png=1")
	},
	"settings without git, beside a task's data": func(s *site) {
		s.deploy(".gitkeep")
		s.write("data=t")
		s.refuses(s.newCheckout("new/rules.yml=1"), "./p/new/rules.yml", "x-mount: copy")

		s.imported = true
		s.deployUnchanged("new/rules.yml=1")
	},
	"uploads that only one of two nodes has": func(s *site) {
		s.otherNodes = 1
		s.deploy(ignoresMedia + "media/a=1")
		s.history, s.secrets = nil, nil
		s.refuses(s.newCheckout(ignoresMedia), "still has ./p/media/a", "--remove-leftovers")

		s.removes = true
		s.deploy(ignoresMedia)
	},
	"settings for a directory that started empty": func(s *site) {
		s.deploy("+.gitkeep")
		s.refuses(s.newCheckout("+.gitkeep rules.yml=1"), "./p/rules.yml", "`git add`", ".gitignore")
		s.deployUnchanged("+../.gitignore=*.yml +.gitkeep rules.yml=1")
		s.deploy("+.gitkeep +rules.yml=1")
		s.expect("rules.yml=1")
	},
}

func TestRefusals(t *testing.T) {
	for name, story := range refusals {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			story(&site{T: t})
		})
	}
}
