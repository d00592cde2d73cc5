package project

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// The manual's table holds for ignored files, whatever they and their directories are called.
func TestNamesDecideNothing(t *testing.T) {
	for _, file := range []string{
		"data/configuration.yaml", "conf/settings.json", "uploads/index.html", "var/app.js", "storage/.env", "q7/zx",
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			s := &site{T: t}
			dir, _, _ := strings.Cut(file, "/")
			checkout := "+.gitignore=" + dir + " " + file
			expect := func(name, want string) {
				t.Helper()
				if got := s.files[name]; got != want {
					t.Fatalf("%s has %q, want %q", name, got, want)
				}
			}

			s.deploy(checkout + "=1")
			s.deploy(checkout + "=1 " + dir + "/early=1")
			expect(dir+"/early", "1")

			s.write(dir + "/state.json=task")
			s.deploy(checkout + "=2 " + dir + "/late=2 " + dir + "/state.json=2")
			expect(file, "2")
			expect(dir+"/late", "")
			expect(dir+"/state.json", "task")

			s.write(file + "=task")
			s.refuses(s.newCheckout(checkout+"=3"), "both a task and your checkout have changed ./p/"+file)
		})
	}
}

const (
	ignoresData = "+.gitignore=data "
	// pricesFile begins a tracked database, and pricesHeader is what the volume then has.
	pricesFile   = "+prices.sqlite=" + sqlite
	pricesHeader = "prices.sqlite=" + sqliteHeader
)

// missEdit leaves the swarm as 0.7 did after an edit of an ignored file, which its node has held back.
func (s *site) missEdit(written string) (checkout string) {
	s.isUpgrading = true
	s.deploy(ignoresData + "data/settings=1")
	s.write(written)
	files, sent := s.files["data/settings"], s.record.Sent["data/settings"]

	s.write("data/settings=1")
	s.deploy(ignoresData + "data/settings=22")
	s.files["data/settings"], s.record.Sent["data/settings"] = files, sent
	return ignoresData + "data/settings=22"
}

var arrivals = map[string]func(s *site){
	"a build with a cache in it": func(s *site) {
		const build = "+.gitignore=.next .next/manifest=N.js .next/static/N.js=N .next/cache/pack=N .next/cache/N=N"
		s.deploy(strings.ReplaceAll(build, "N", "1"))
		s.write(".next/cache/pack=task .next/cache/images/a=task")
		s.deploy(strings.ReplaceAll(build, "N", "2"))
		s.expect(".next/cache/1=1 .next/cache/images/a=task .next/cache/pack=task .next/manifest=2.js " +
			".next/static/1.js=1 .next/static/2.js=2")
	},
	"a developer's own uploads and logs": func(s *site) {
		own := `+.gitignore=uploads\n*.log\nlogs\ntmp uploads/first=1`
		s.deploy(own + " +app=0 app.log=0 logs/web=0 tmp/pid=0")
		s.write("uploads/theirs=task app.log=task logs/web=task tmp/pid=task")
		for day := 1; day <= 3; day++ {
			own += fmt.Sprintf(" uploads/%d=mine logs/%[1]d=mine", day)
			s.deploy(own + fmt.Sprintf(" +app=%d app.log=%[1]d logs/web=%[1]d tmp/pid=%[1]d", day))
		}
		s.expect("app=3 app.log=task logs/web=task tmp/pid=task uploads/first=1 uploads/theirs=task")
	},
	"one line keeps the uploads apart that both machines rewrite": func(s *site) {
		const line = "{type: bind, source: ./p/uploads, target: /p/uploads, x-mount: volume}"
		s.deploy(ignoresDist + "dist/a=1 uploads/index=1")
		s.write("uploads/index=task")
		s.refuses(s.newCheckout(ignoresDist+"dist/a=1 uploads/index=2"), line)

		s.more = line
		s.deploy(ignoresDist + "dist/a=2 uploads/index=2 +uploads/logo=2")
		s.deployUnchanged(ignoresDist + "dist/a=2 uploads/index=3 uploads/new=3 +uploads/logo=2")
		s.expect("dist/a=2 uploads/index=task uploads/logo=2")
	},
	"source code in a directory with the name of a cache": func(s *site) {
		s.deploy("+cache/store.go=1")
		s.write("cache/store.go=task")
		s.refuses(s.newCheckout("+cache/store.go=2"), "./p/cache/store.go")
	},
	"settings that need a new file": func(s *site) {
		s.deploy(ignoresData + "data/settings=1")
		s.write("data/state.json=task")
		s.refuses(s.newCheckout(ignoresData+"data/settings=include_rules.yaml data/rules.yaml=1"),
			"./p/data/settings needs ./p/data/rules.yaml", "(./p/data/state.json)")

		s.deploy(ignoresData + "data/settings=state.json_backups data/state.json=mine data/backups=mine")
		s.expect("data/settings=state.json backups data/state.json=task")
	},

	"a tracked database is sent until a task changes it": func(s *site) {
		s.deploy(pricesFile + "1")
		s.deploy(pricesFile + "2")
		s.expect(pricesHeader + "2")

		s.write("prices.sqlite=task")
		s.deploy(pricesFile + "3")
		s.expect("prices.sqlite=task")
		s.expectPlan("Held:[./p/prices.sqlite]")
	},
	"or changes its journal": func(s *site) {
		s.deploy("+app=1")
		s.deploy("+app=1 " + pricesFile + "1")
		s.write("prices.sqlite-wal=task")
		s.deploy("+app=1 " + pricesFile + "2")
		s.rollBack(0)
		s.expect("app=1 " + pricesHeader + "1 prices.sqlite-wal=task")
	},
	"also to a directory that started empty": func(s *site) {
		s.deploy("+.gitkeep")
		s.deploy("+.gitkeep " + pricesFile)
		s.expect(pricesHeader)
	},
	"a tracked database in several files is refused": func(s *site) {
		s.deploy("+app=1")
		s.refuses(s.newCheckout(pricesFile+" +prices.sqlite-wal=1"), "p/prices.sqlite-wal", "git rm --cached")
		s.refuses(s.newCheckout("+pg/PG_VERSION=1 +pg/base/1=1"), "p/pg/PG_VERSION")
	},
	"other databases are never sent": func(s *site) {
		s.deploy(ignoresData + "+app=1")
		s.deploy(ignoresData + "+app=1 data/own=" + sqlite)
		s.expectPlan("are not sent: data/own Known:true")
		s.deploy(ignoresData + "+app=1 loose=" + sqlite)
		s.expectPlan("are not sent: loose Known:false")
		s.expect("app=1")
	},

	"an upgrade announces the edit that was missed, and the next deploy brings it": func(s *site) {
		checkout := s.missEdit("data/state=task")
		s.deployUnchanged(checkout)
		s.expectPlan("./p/data/settings has not arrived: a later deploy sends it")

		s.isUpgrading = false
		s.deployUnchanged(checkout)
		s.expectPlan("./p/data/settings has not arrived: deploy again")
		s.deploy(checkout)
		s.expect("data/settings=22 data/state=task")
		s.deployUnchanged(checkout)
	},
	"a conflict that was passed over": func(s *site) {
		checkout := s.missEdit("data/settings=task")
		s.isUpgrading = false
		s.deployUnchanged(checkout)
		s.expectPlan("Warnings:[both a task and your checkout have changed ./p/data/settings")
		s.refuses(s.newCheckout(checkout), "./p/data/settings")
	},
	"a database that was left out": func(s *site) {
		s.isUpgrading = true
		s.deploy("+app=1")
		s.deployUnchanged("+app=1 " + pricesFile)

		s.isUpgrading = false
		s.deployUnchanged("+app=1 " + pricesFile)
		s.expectPlan("p/prices.sqlite is not sent yet: deploy again")
		s.deploy("+app=1 " + pricesFile)
		s.expect("app=1 " + pricesHeader)
	},
	"tasks have begun their own database meanwhile": func(s *site) {
		s.isUpgrading = true
		s.deploy("+app=1")
		s.write("prices.sqlite=task")

		s.isUpgrading = false
		for range 2 {
			s.deployUnchanged("+app=1 " + pricesFile)
			s.expectPlan("are not sent: prices.sqlite Known:false", "!not sent yet")
		}
	},
	"a file that a directory which started empty has not received": func(s *site) {
		s.isUpgrading = true
		s.deploy("+.gitkeep")
		s.isUpgrading = false
		s.deployUnchanged("+.gitkeep media/a=1")
		s.expectPlan("Warnings:[./p/media/a is not sent")
	},
	"a node of the last release is told to deliver an edit": func(s *site) {
		s.isUpgrading = true
		s.deploy(ignoresData + "data/settings=1")
		s.write("data/state=task")
		s.deploy(ignoresData + "data/settings=2 data/mine=2")

		seed, err := s.List(s.record.Version)
		s.must(err)
		if edit := seed["data/settings"]; !edit.Mounted || edit.Origin != projectfiles.Ignored {
			s.Errorf("the edit has the marks %+v, so that node leaves it alone", edit.Marks)
		}
		s.expect("data/settings=2 data/state=task")
	},
}

func TestArrivals(t *testing.T) {
	for name, story := range arrivals {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			story(&site{T: t})
		})
	}
}
