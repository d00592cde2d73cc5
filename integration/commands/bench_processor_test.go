package commands

import (
	"fmt"
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// place is where a command runs.
type place struct {
	name string
	host *lab.Host
	run  func(*testing.B, string) string
}

// places returns the candidate's server, where processor time is that of the command's own work, and the laptop, where
// it includes ssh and any compression.
func (c *candidate) places() []place {
	return []place{{"on the server", c.server, c.onServer}, {"over ssh", c.world.hosts.Laptop, c.onLaptop}}
}

// processorRows returns a row for each of the places.
func (w *world) processorRows(command string, maxRatio float64) (rows table) {
	for _, at := range w.all[current].places() {
		name := command + ", " + at.name + ": processor time"
		rows = append(rows, &row{name: name, unit: "s", peer: "Docker", maxRatio: maxRatio})
	}
	return rows
}

// measureCopy copies a large file and many small ones out of a task.
func measureCopy(b *testing.B, w *world) (rows table) {
	megabytes := sized(50, 2)
	large := randomFile("large", megabytes*1e6)
	small := smallFiles("small")
	image, _ := w.registry.push(b, "files", large, small)

	var projects []project
	for _, c := range w.all {
		p := c.newProject(b, "files", service("app", "sleep 1000000", "image: "+image), nil)
		p.onLaptop(b, p.deploy())
		projects = append(projects, p)
	}

	for _, input := range []struct {
		name, dir string
		files     fstest.MapFS
	}{
		{fmt.Sprintf("%d MB of random bytes", megabytes), "/large", large},
		{fmt.Sprintf("%d files", smallFileCount()), "/small", small},
	} {
		byPlace := w.processorRows("`cp` of "+input.name+" out of a task", 2)
		rows = append(rows, byPlace...)

		for _, p := range projects {
			source := p.container("app") + ":" + input.dir
			command := p.either("meshswarm", "docker") + " cp " + source + " - >/tmp/copy.tar"
			for i, at := range p.places() {
				byPlace[i].add(p.candidate, p.processorSeconds(b, func() { at.run(b, command) }))
				p.wantArchive(b, at.host.Path("/tmp/copy.tar"), input.files)
				at.run(b, "rm /tmp/copy.tar")
			}
		}
	}
	return rows
}

// measurePull pulls an image that the server already has.
func measurePull(b *testing.B, w *world) table {
	const layerCount = 10
	megabytes := sized(300, 10)
	var layers []fs.FS
	for i := range layerCount {
		layers = append(layers, sourceFiles(fmt.Sprint("layer", i), sized(1000, 50), megabytes*1e6/layerCount))
	}
	image, id := w.registry.push(b, "large", layers...)

	pull := func(c *candidate) string { return c.either("meshswarm", "docker") + " image pull " + image }
	for _, c := range w.all {
		c.onServer(b, pull(c))
	}

	rows := w.processorRows(fmt.Sprintf("`image pull` of a current image of %d MB", megabytes), 1)
	for range sized(3, 1) {
		for _, c := range w.all {
			for i, at := range c.places() {
				var output string
				rows[i].add(c, c.processorSeconds(b, func() { output = at.run(b, pull(c)) }))
				c.wantText(b, pull(c), output, "Image is up to date")
			}
		}
	}

	for _, c := range w.all {
		command := c.either("meshswarm", "docker") + " image inspect " + image
		c.wantText(b, command, c.onServer(b, command), id)
	}
	return rows
}
