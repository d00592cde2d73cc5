package runtimes

import (
	"debug/elf"
	"encoding/binary"
	"runtime"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

// imageProbes are about what a container gets from its image.
func imageProbes() []probe {
	all := []probe{
		{name: "fill a volume that another container has", want: "body; 1000:1000 750; written",
			run: fillAfter("-v VOLUME:/srv:ro {probe} say:ready wait:600", "-v VOLUME:/static")},
		{name: "fill a volume that is closed and empty", want: "body; 1000:1000 750; written",
			run: fillAfter("-v VOLUME:/closed {static} say:ready", "-v VOLUME:/static")},
		{name: "fill a volume through a link", want: "body; 1000:1000 750; written",
			run: fillAfter("-v VOLUME:/data {probe} say:ready", "-v VOLUME:/link")},
		{name: "fill no volume that has files", want: "written; ready; read: no such file or directory",
			run: func(t *testing.T, n node) string {
				line := n.fill(t, "-v VOLUME:/static")
				return n.start(t, line+" {probe} write:/static/a say:ready").result() + "; " +
					n.start(t, line+" {static} read:/static/site.css").result()
			}},
		{name: "fill no volume with nocopy", want: "read: no such file or directory",
			run: run("-v VOLUME:/static:nocopy {static} read:/static/site.css")},
		{name: "relative volume", want: "written; write: read-only file system",
			run: run("--read-only {relative} write:/data/a write:/a")},
		{name: "relative volume under a mount", want: "content",
			run: run("-v HOSTDIR:/data {relative} read:/data/a.conf")},
	}
	if runtime.GOARCH != "amd64" {
		return all
	}
	return append(all,
		probe{name: "platform amd64 v2", want: "runs", run: run("{v2} say:runs")},
		probe{name: "platform 386", want: "exit 200", run: run("--entrypoint /narrow {386}"),
			differs: map[kind]difference{gvisor: {
				"refused: the built-in container engine has no 32-bit programs in gVisor…", "gVisor has 64 bits only",
			}}},
	)
}

// acceptedImages are the images of imageProbes.
func acceptedImages(t *testing.T) []image {
	all := []image{
		{name: "static", layers: [][]byte{tarOf(t,
			file{name: "static/", mode: 0o750, owner: 1000},
			file{name: "static/site.css", content: "body", mode: 0o644, owner: 1000},
			file{name: "closed/", mode: 0o700, owner: 1000},
			file{name: "link", link: "/static"},
		)}},
		{name: "relative", config: container.Config{Volumes: map[string]struct{}{"data": {}}, WorkingDir: "/tmp"}},
	}
	if runtime.GOARCH != "amd64" {
		return all
	}
	on := func(name string) container.Config {
		return container.Config{Labels: map[string]string{"platform": name}}
	}
	return append(all, image{name: "v2", config: on("amd64/v2")}, image{name: "386", config: on("386"),
		layers: [][]byte{tarOf(t, file{name: "narrow", content: narrowProgram(t), mode: 0o755})}})
}

// fillAfter lets a container that has nothing to put into a volume mount it first. Then a user reads the volume
// through another mount, where the image has that user's files.
func fillAfter(first, mount string) func(*testing.T, node) string {
	return func(t *testing.T, n node) string {
		first, mount, _ := strings.Cut(n.fill(t, first+"|"+mount), "|")
		n.start(t, first).until(t, "ready")
		return n.start(t, "--user 1000:1000 "+mount+
			" {static} read:/static/site.css owner:/static write:/static/a").result()
	}
}

// narrowProgram returns a program for linux/386 that exits with 200.
func narrowProgram(t *testing.T) string {
	const base, headers = 0x8048000, 52 + 32
	code := []byte{0xb8, 1, 0, 0, 0, 0xbb, 200, 0, 0, 0, 0xcd, 0x80} // mov eax, SYS_exit; mov ebx, 200; int 0x80
	size := uint32(headers + len(code))
	program, err := binary.Append(nil, binary.LittleEndian, struct {
		elf.Header32
		elf.Prog32
	}{
		elf.Header32{
			Ident: [16]byte{0x7f, 'E', 'L', 'F', 1, 1, 1}, Type: uint16(elf.ET_EXEC), Machine: uint16(elf.EM_386),
			Version: 1, Entry: base + headers, Phoff: 52, Ehsize: 52, Phentsize: 32, Phnum: 1,
		},
		elf.Prog32{
			Type: uint32(elf.PT_LOAD), Vaddr: base, Filesz: size, Memsz: size, Flags: uint32(elf.PF_R | elf.PF_X),
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(append(program, code...))
}
