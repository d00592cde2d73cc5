package volumes

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// kindsOfNodes is a swarm of node1 on the engine under test, and of nodes with the built-in engine: "subuids" with a
// range of user IDs, "single" without one, and "gvisor".
type kindsOfNodes struct {
	*lab.Lab
	others map[string]*lab.SoleNode
}

func newKindsOfNodes(t *testing.T) kindsOfNodes {
	lab.AsRoot(t, "start nodes of other accounts")
	skiptest.Program(t, "tar", "tar")
	k := kindsOfNodes{lab.NewOn(t, lab.DockerHost(t), 1, 1), map[string]*lab.SoleNode{}}
	k.TolerateRestarts(t)
	k.join(t, "subuids", lab.NewRangeNode, "--runtime", "builtin", "--oci-runtime", "native")
	k.join(t, "single", lab.NewAccountNode, "--runtime", "builtin", "--oci-runtime", "native")
	k.join(t, "gvisor", lab.NewAccountNode, "--runtime", "builtin", "--oci-runtime", "gvisor")
	return k
}

// join adds a worker.
func (k kindsOfNodes) join(
	t testing.TB, name string, create func(testing.TB, *lab.Lab) *lab.SoleNode, flags ...string,
) {
	addr := lab.Addr(len(k.others) + 2)
	k.others[name] = create(t, k.Lab)
	k.others[name].Up(t, append(flags, "--join", lab.Addr(1)+":2377", "--listen-addr", addr, "--publish-addr", addr,
		"--hostname", name, "--token", strings.TrimSpace(k.On(t, 1, "join-token", "--quiet", "worker")))...)
}

// volume returns a new name. The shared engine does not keep a volume that has it.
func (k kindsOfNodes) volume(t testing.TB) string {
	name := "meshswarm-test-" + state.NewID()
	t.Cleanup(func() { _, _ = lab.Command("docker", []string{"DOCKER_HOST=" + k.Engine}, "volume", "rm", "-f", name) })
	return name
}

// service runs a shell script with a volume at /data, until remove is called.
func (k kindsOfNodes) service(t *testing.T, name, volume, script string, flags ...string) (remove func()) {
	k.Deploy(t, slices.Concat([]string{"--name", name, "--stop-grace-period", "1s", "--mount",
		"source=" + volume + ",target=/data"}, flags, []string{images.Tools, "sh", "-c", script})...)
	return func() {
		_, _ = k.Run("-H", k.Socket(1), "service", "rm", name)
		lab.Eventually(t, 2*time.Minute, "the end of "+name, func() error {
			by := k.On(t, 1, "volume", "ls", "--filter", "name="+volume, "--format", "{{.UsedBy}}")
			if strings.TrimSpace(by) != "" {
				return fmt.Errorf("the volume is used by %s", by)
			}
			return nil
		})
	}
}

// export returns the path of a volume's archive, and what the command has said besides progress.
func (k kindsOfNodes) export(t *testing.T, volume string, flags ...string) (path, said string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "volume.tar")
	return path, k.On(t, 1, append([]string{"volume", "export", "-q", "-o", path, volume}, flags...)...)
}

// refused expects that a command fails with a text.
func (k kindsOfNodes) refused(t *testing.T, want string, args ...string) {
	t.Helper()
	if out, err := k.Run(append([]string{"-H", k.Socket(1)}, args...)...); err == nil || !strings.Contains(out, want) {
		t.Errorf("%s: %v: %s\nwant an error with %q", strings.Join(args, " "), err, out, want)
	}
}

func noErrors(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// oddArchive returns an archive of GNU tar with all that a volume can have.
func oddArchive(t *testing.T) string {
	dir, archive := t.TempDir(), filepath.Join(t.TempDir(), "odd.tar")
	odd := dir + "/db/" + strings.Repeat("long", 60) + " \xff\n-"
	// An access list that lets user 1234 read, and the capability to open low ports.
	const acl = "\x02\x00\x00\x00\x01\x00\x06\x00\xff\xff\xff\xff\x02\x00\x04\x00\xd2\x04\x00\x00" +
		"\x04\x00\x00\x00\xff\xff\xff\xff\x10\x00\x04\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"
	capability := append([]byte{1, 0, 0, 2, 0, 4}, make([]byte, 14)...)
	noErrors(t,
		os.Mkdir(dir+"/db", 0o700), os.WriteFile(odd, bytes.Repeat([]byte("odd"), 50000), 0o640),
		os.Link(odd, dir+"/hard"), os.Symlink("/etc/passwd", dir+"/db/link"), unix.Mkfifo(dir+"/pipe", 0o620),
		unix.Mknod(dir+"/null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))), os.Mkdir(dir+"/closed", 0),
		os.WriteFile(dir+"/closed/setuid", []byte("x"), 0o755), os.WriteFile(dir+"/sparse", []byte("head"), 0o600),
		os.Truncate(dir+"/sparse", 64<<20), os.Chown(dir+"/db", 999, 998), os.Lchown(dir+"/db/link", 999, 998),
		os.Chown(odd, 70, 71), os.Chown(dir+"/closed/setuid", 5, 6), unix.Chmod(dir+"/closed/setuid", 0o6755),
		unix.Setxattr(odd, "user.note", []byte("\x00\xff"), 0), os.Chtimes(odd, time.Time{}, time.Unix(1e9, 123456789)),
		unix.Setxattr(dir+"/sparse", "system.posix_acl_access", []byte(acl), 0),
		unix.Setxattr(dir+"/closed/setuid", "security.capability", capability, 0),
	)
	if out, err := exec.Command("tar", "-C", dir, "-cf", archive, "--format=posix", "--sparse", "--sort=name",
		"--xattrs", "--xattrs-include=*", "--xattrs-exclude=security.selinux", ".").CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, out)
	}
	return archive
}

// eachFile reads an archive with Go's own package.
func eachFile(t *testing.T, archive string, do func(h *tar.Header, data []byte)) {
	t.Helper()
	f, err := os.Open(archive)
	noErrors(t, err)
	defer f.Close()
	for r := tar.NewReader(f); ; {
		h, err := r.Next()
		if err == io.EOF {
			return
		}
		data, failed := io.ReadAll(r)
		noErrors(t, err, failed)
		do(h, data)
	}
}

func listArchive(t *testing.T, archive string) (lines []string) {
	t.Helper()
	eachFile(t, archive, func(h *tar.Header, data []byte) {
		var attributes []string
		for k, v := range h.PAXRecords {
			if strings.HasPrefix(k, "SCHILY.xattr.") {
				attributes = append(attributes, k+"="+v)
			}
		}
		slices.Sort(attributes)
		lines = append(lines, fmt.Sprintf("%q %c %o %d:%d %d %q %d,%d %q %x", filepath.Clean(h.Name), h.Typeflag,
			h.Mode&0o7777, h.Uid, h.Gid, h.ModTime.UnixNano(), filepath.Clean(h.Linkname), h.Devmajor, h.Devminor,
			attributes, sha256.Sum256(data)))
	})
	return lines
}

func TestFilesOfVolumes(t *testing.T) {
	skiptest.NotInCI(t)
	k := newKindsOfNodes(t)
	t.Run("moves keep everything", k.movesKeepEverything)
	t.Run("owner as the container sees it", k.emulatedOwner)
	t.Run("capabilities for bind mounts", k.capabilitiesForBinds)
	t.Run("bad imports", k.badImports)
	t.Run("killed during an import", k.killedDuringImport)
	k.join(t, "docker", lab.NewSoleNode, "--docker-host", k.Engine)
	t.Run("beside a writer", func(t *testing.T) {
		for node := range k.others {
			t.Run(node, func(t *testing.T) {
				t.Parallel()
				k.besideWriter(t, node)
			})
		}
	})
}

func (k kindsOfNodes) movesKeepEverything(t *testing.T) {
	name, archive := k.volume(t), oddArchive(t)
	want := listArchive(t, archive)
	if said := k.On(t, 1, "volume", "import", "-q", "-i", archive, name); said != name+"\n" {
		t.Errorf("import says %q", said)
	}
	for _, node := range []string{"", "subuids", "single", "gvisor", "node1"} {
		if node != "" {
			k.On(t, 1, "volume", "move", name, "--to", node)
		}
		exported, said := k.export(t, name)
		if diff := cmp.Diff(want, listArchive(t, exported)); diff != "" || said != "" {
			t.Errorf("after the move to %q: %s\n%s", node, said, diff)
		}
		if info, err := os.Stat(exported); err != nil || info.Size() > 1<<20 {
			t.Errorf("after the move to %q the holes are filled: %v", node, err)
		}
		if node != "" && node != "single" {
			remove := k.service(t, "look", name, "sleep 1000")
			const seen = "999:998 700\n70:71 640\n5:6 6755\n"
			if got := k.On(t, 1, "exec", "look", "busybox", "stat", "-c", "%u:%g %a", "/data/db", "/data/hard",
				"/data/closed/setuid"); got != seen {
				t.Errorf("a task on %s sees\n%s", node, got)
			}
			remove()
		}
	}
}

func (k kindsOfNodes) emulatedOwner(t *testing.T) {
	name := k.volume(t)
	defer k.service(t, "owner", name, "echo 1 >/data/made; sleep 1000", "--user", "999:998",
		"--constraint", "node.hostname==single")()
	lab.Eventually(t, time.Minute, "the task's file", func() error {
		_, err := k.Run("-H", k.Socket(1), "exec", "owner", "cat", "/data/made")
		return err
	})
	archive, _ := k.export(t, name)
	if all := listArchive(t, archive); len(all) != 2 || strings.Count(strings.Join(all, ""), " 999:998 ") != 2 {
		t.Errorf("the archive has %q", all)
	}
}

func (k kindsOfNodes) badImports(t *testing.T) {
	write := func(cut int, headers ...tar.Header) string {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for _, h := range headers {
			noErrors(t, w.WriteHeader(&h))
			_, err := io.CopyN(w, rand.Reader, h.Size)
			noErrors(t, err)
		}
		path := filepath.Join(t.TempDir(), "bad.tar")
		noErrors(t, w.Close(), os.WriteFile(path, b.Bytes()[:b.Len()-cut], 0o600))
		return path
	}
	name, outside, large := k.volume(t), k.others["single"].MountDir(t), tar.Header{Name: "large", Size: 20 << 20}
	link := tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: outside}
	for want, archive := range map[string]string{
		"is a symbolic link": write(0, link, tar.Header{Name: "link/file"}, large),
		"../file":            write(0, tar.Header{Name: "../file"}, large),
		"archive":            write(1<<20, large),
	} {
		k.refused(t, want, "volume", "import", "--node", "single", "-i", archive, name)
	}
	k.refused(t, "nowhere", "volume", "import", "--node", "nowhere", "-i", write(0, large), name)
	k.refused(t, "/etc/subuid", "volume", "import", "--node", "subuids", "-i",
		write(0, tar.Header{Name: "file", Uid: 70000}), name)
	k.refused(t, "not the name of a volume", "volume", "import", "-i", write(0), "../up")
	k.refused(t, "no such volume", "volume", "export", "-o", outside+"/none", name)
	k.refused(t, "no such volume", "volume", "export", "-o", outside+"/none", "--node", "single", name)
	if left, err := os.ReadDir(outside); err != nil || len(left) > 0 {
		t.Errorf("outside the volume are %v, %v", left, err)
	}

	good := write(0, large)
	small := filepath.Join(k.others["single"].Dir, "d", "engine", "volumes")
	noErrors(t, unix.Mount("small", small, "tmpfs", 0, "size=4m,mode=777"))
	k.refused(t, "no space left", "volume", "import", "--node", "single", "-i", good, name)
	other := k.volume(t)
	k.On(t, 1, "volume", "import", "-i", good, other)
	k.refused(t, "no space left", "volume", "move", other, "--to", "single")
	if kept, _ := k.export(t, other); len(listArchive(t, kept)) != 2 {
		t.Errorf("after a move to a full disk the volume has %q", listArchive(t, kept))
	}
	left, err := os.ReadDir(small)
	noErrors(t, err, unix.Unmount(small, unix.MNT_DETACH))
	if len(left) > 0 {
		t.Errorf("on the full disk stay %v", left)
	}
	k.On(t, 1, "volume", "import", "--node", "single", "-i", good, name)
	k.refused(t, "never overwritten", "volume", "import", "--node", "single", "-i", good, name)
	k.refused(t, "never overwritten", "volume", "import", "-i", good, name)
}

func (k kindsOfNodes) killedDuringImport(t *testing.T) {
	name, node := k.volume(t), k.others["subuids"]
	command := exec.Command(k.Binary, "-H", k.Socket(1), "volume", "import", "--node", "subuids", name)
	in, err := command.StdinPipe()
	noErrors(t, err, command.Start())
	defer func() { _, _ = command.Process.Kill(), command.Wait() }()
	w := tar.NewWriter(in)
	noErrors(t, w.WriteHeader(&tar.Header{Name: "endless", Size: 1 << 30}))
	_, err = io.CopyN(w, rand.Reader, 4<<20)
	noErrors(t, err)
	files := filepath.Join(node.Dir, "d", "engine", "volumes", name)
	lab.Eventually(t, time.Minute, "the first file", func() error {
		_, err := os.Stat(files + "/_data/endless")
		return err
	})
	if listed := k.On(t, 1, "volume", "ls", "-q"); strings.Contains(listed, name) {
		t.Error("the incomplete volume is listed")
	}
	k.On(t, 1, "service", "create", "--detach", "--name", "early", "--constraint", "node.hostname==subuids",
		"--mount", "source="+name+",target=/data", images.Tools, "sleep", "1000")
	k.PsShows(t, "early", "has been filled")
	k.On(t, 1, "service", "rm", "early")
	lab.Eventually(t, time.Minute, "the task's end", func() error {
		if left, _ := os.ReadDir(filepath.Join(node.Dir, "d", "sandboxes")); len(left) > 0 {
			return fmt.Errorf("%d sandboxes", len(left))
		}
		return nil
	})
	node.End(t, syscall.SIGKILL)
	node.Up(t)
	lab.Eventually(t, time.Minute, "the removal of the incomplete volume", func() error {
		left, _ := filepath.Glob(filepath.Join(node.Dir, "d", "disk", "*", "*"))
		if _, err := os.Stat(files); err == nil || len(left) > 0 {
			return fmt.Errorf("%v, and %v are left", err, left)
		}
		return nil
	})
}
