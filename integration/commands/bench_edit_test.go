package commands

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"testing"
	"testing/fstest"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	servePages = "busybox httpd -f -p 8080 -h /app"
	publish    = `ports: ["8080:8080"]`
	// pageFile is the file that is edited, in the project's directory app.
	pageFile = "dir0/page.html"
	// maxKilobytesUp is the goal for an edit.
	maxKilobytesUp = 100
)

// edit writes a new page, and returns it.
func (p project) edit(b *testing.B) string {
	page := rand.Text() + "\n"
	p.write(b, "app/"+pageFile, page)
	return page
}

// deployEdit changes the page, and runs a command that deploys it. It also returns the time until the page is served.
func (p project) deployEdit(b *testing.B, command string) (sample, time.Duration) {
	page := p.edit(b)
	s, served := p.measureUntil(b, command, "the new page", func() bool {
		got, _ := p.world.hosts.Fetch("http://" + p.server.Addr + ":8080/" + pageFile) // the server may be restarting
		return got == page
	})
	return s, served.Sub(s.start)
}

// checkOtherChanges deploys a new and a deleted file, and fails unless the task then has exactly the project's files.
func (p project) checkOtherChanges(b *testing.B, command string, original fstest.MapFS) {
	const added, deleted = "dir0/added.txt", "dir0/file0.txt"
	p.write(b, "app/"+added, "added\n")
	check(b, os.Remove(p.path("app/"+deleted)))
	page := p.edit(b)
	p.onLaptop(b, command)

	want := maps.Clone(original)
	addFile(want, added, []byte("added\n"))
	addFile(want, pageFile, []byte(page))
	delete(want, deleted)

	p.onServer(b, "meshswarm exec -T "+p.container("web")+" busybox tar -c -C /app . >/tmp/app.tar")
	p.wantArchive(b, p.server.Path("/tmp/app.tar"), want)
}

// syncEdit changes the page, and sends the project's files to the server with rsync.
func (p project) syncEdit(b *testing.B) sample {
	skiptest.Program(b, "rsync", "rsync")
	page := p.edit(b)
	s := p.measure(b, fmt.Sprintf("rsync -az %[1]s/app/ %[2]s:%[1]s", p.stack, p.server.Name))

	command := "cat " + p.stack + "/" + pageFile
	p.wantText(b, command, p.onServer(b, command), page)
	return s
}

// measureBuildEdit changes a line in a build context.
func measureBuildEdit(b *testing.B, w *world) table {
	count := sized(1500, 100)
	files := sourceFiles(".", count, 7200*count)
	name := fmt.Sprintf("One edited line in a build context of %d files: ", count)
	sent := &row{name: name + "bytes up", unit: "kB", peer: "rsync", maxValue: maxKilobytesUp}
	sentByBuilds := &row{name: "The same, beside BuildKit", unit: "kB", peer: "Compose"}
	served := &row{name: name + "time to the new page", unit: "s", peer: "Compose", maxRatio: 0.5}

	var projects []project
	for _, c := range w.all {
		p := c.newProject(b, "edit", service("web", servePages, "build: .", publish), files)
		p.write(b, "Dockerfile", "FROM "+shellImage+"\nCOPY app /app\n")
		projects = append(projects, p)

		first, _ := p.deployEdit(b, p.deploy()+" --build")
		if c.kind == peer {
			p.wantText(b, "a build with BuildKit", first.output, "load build definition")
		}
	}

	for range sized(3, 1) {
		for _, p := range projects {
			s, untilServed := p.deployEdit(b, p.deploy()+" --build")
			served.add(p.candidate, untilServed.Seconds())
			sentByBuilds.add(p.candidate, s.kilobytesUp())
		}
	}

	projects[current].checkOtherChanges(b, projects[current].deploy()+" --build", files)

	sent.values = sentByBuilds.values
	projects[peer].syncEdit(b)
	sent.values[peer] = []float64{projects[peer].syncEdit(b).kilobytesUp()}
	return table{sent, sentByBuilds, served}
}

// measurePathEdit changes a line in a directory that a service mounts. Compose cannot send one to another machine.
func measurePathEdit(b *testing.B, w *world) table {
	count := sized(5000, 1000)
	files := sourceFiles(".", count, 1300*count)
	sent := &row{
		name: fmt.Sprintf("One edited line in a project path of %d files: bytes up", count),
		unit: "kB", peer: "rsync", maxValue: maxKilobytesUp,
	}

	for _, c := range w.all {
		p := c.newProject(b, "path", service("web", servePages, fromShell, publish, "volumes: [./app:/app:ro]"), files)
		send := func() sample {
			if c.kind == peer {
				return p.syncEdit(b)
			}
			s, _ := p.deployEdit(b, p.deploy())
			return s
		}

		send()
		sent.add(c, send().kilobytesUp())
		if c.kind == current {
			p.checkOtherChanges(b, p.deploy(), files)
		}
	}
	return table{sent}
}
