package layer

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const netBindService = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// archived returns an archive of entries like "dir/", "file 600 1:2 @time +cap =content", "link ->to", "hard =>first".
func archived(t testing.TB, entries ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		e, hard, _ := strings.Cut(e, " =>")
		e, data, _ := strings.Cut(e, " =")
		words := strings.Fields(e)
		h := &tar.Header{Name: words[0], Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(data))}
		h.ModTime = time.Unix(1000, 0)
		if strings.HasSuffix(h.Name, "/") {
			h.Typeflag, h.Mode = tar.TypeDir, 0o755
		} else if hard != "" {
			h.Typeflag, h.Linkname = tar.TypeLink, hard
		}
		for _, word := range words[1:] {
			switch {
			case strings.HasPrefix(word, "->"):
				h.Typeflag, h.Linkname = tar.TypeSymlink, word[2:]
			case word == "+cap":
				h.PAXRecords = map[string]string{capabilityRecord: netBindService}
			case word[0] == '@':
				seconds, _ := strconv.ParseInt(word[1:], 10, 64)
				h.ModTime = time.Unix(seconds, 0)
			case strings.Contains(word, ":"):
				fmt.Sscanf(word, "%d:%d", &h.Uid, &h.Gid)
			default:
				h.Mode, _ = strconv.ParseInt(word, 8, 64)
			}
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		io.WriteString(w, data)
	}
	w.Close()
	return b.Bytes()
}

// listed is the reverse of archived, with "; " between the entries.
func listed(t testing.TB, data []byte) string {
	t.Helper()
	var list []string
	for in := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return strings.Join(list, "; ")
		}
		if err != nil {
			t.Fatal(err)
		}
		content, _ := io.ReadAll(in)
		usual := map[byte]int64{tar.TypeDir: 0o755, tar.TypeSymlink: 0o777, tar.TypeReg: 0o644, tar.TypeLink: h.Mode}
		e := h.Name
		add := func(when bool, format string, a ...any) {
			if when {
				e += fmt.Sprintf(format, a...)
			}
		}
		add(h.Mode != usual[h.Typeflag], " %o", h.Mode)
		add(h.Uid+h.Gid > 0, " %d:%d", h.Uid, h.Gid)
		add(h.ModTime.Unix() != 1000 && h.ModTime.Year() < 2000, " @%d", h.ModTime.Unix())
		add(h.PAXRecords[capabilityRecord] == netBindService, " +cap")
		add(h.Typeflag == tar.TypeSymlink, " ->%s", h.Linkname)
		add(h.Typeflag == tar.TypeLink, " =>%s", h.Linkname)
		add(len(content) > 0, " =%s", content)
		list = append(list, e)
	}
}

func oneContext(*tar.Header, io.Reader) (string, bool, error) { return "", false, nil }

func contextOf(t testing.TB, entries ...string) *Context {
	t.Helper()
	all, err := ReadContexts(t.Context(), bytes.NewReader(archived(t, entries...)), t.TempDir(), oneContext)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { all[""].Close() })
	return all[""]
}

// imageOf returns the files of an image in a store, with a layer for each archive.
func imageOf(t testing.TB, shared bool, layers ...[]byte) fs.FS {
	t.Helper()
	dir, log := filepath.Join(t.TempDir(), "store"), slog.New(slog.DiscardHandler)
	open := func() (*imagestore.Store, error) { return imagestore.Open(dir, log) }
	if shared {
		if err := userns.Check(); err != nil {
			skiptest.Lacks(t, "this account cannot use user namespaces: %v", err)
		}
		sharing := imagestore.Sharing{IDs: userns.Available(), InUse: func(string) bool { return false }}
		open = func() (*imagestore.Store, error) { return imagestore.OpenShared(dir, log, sharing) }
	}
	store, err := open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close(); _ = userns.RemoveAll(dir) })
	steps, image := imagestore.Steps{Store: store}, imagestore.Image{}
	for _, data := range layers {
		write := func(w io.Writer) error { _, err := w.Write(data); return err }
		if image, err = steps.Extend(t.Context(), imagestore.Step{Parent: image.ID, Layer: write}); err != nil {
			t.Fatal(err)
		}
	}
	files, done, err := steps.Files(t.Context(), image.ID)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(done)
	return files
}

// written returns the listing of a layer, or "error: " and the error.
func written(t testing.TB, c Copy, onto fs.FS) string {
	t.Helper()
	var first, second bytes.Buffer
	if err := c.Write(t.Context(), &first, onto); err != nil {
		return "error: " + err.Error()
	}
	if err := c.Write(t.Context(), &second, onto); err != nil || !bytes.Equal(first.Bytes(), second.Bytes()) {
		t.Errorf("the second layer differs: %v", err)
	}
	return listed(t, first.Bytes())
}

// copyOf returns the copy for the arguments of an instruction.
func copyOf(line string, context, stage fs.FS) (c Copy) {
	words, from, extract := strings.Fields(line), context, false
	for _, word := range words[:len(words)-1] {
		switch flag, value, _ := strings.Cut(word, "="); flag {
		case "ADD":
			extract = true
		case "--from":
			from = stage
		case "--chown":
			c.Chown = value
		case "--chmod":
			c.Chmod = value
		case "--link":
			c.Link = true
		case "--parents":
			c.Parents = true
		case "--exclude":
			c.Exclude = append(c.Exclude, value)
		case "<<EOF":
			c.Sources = append(c.Sources, Inline("EOF", value))
		default:
			c.Sources = append(c.Sources, Source{FS: from, Path: word, Extract: extract})
		}
	}
	c.Dest = words[len(words)-1]
	return c
}

var copies = map[string]string{
	// Files and destinations.
	"a /x":            "x =A",
	"a /new/deep/":    "new/; new/deep/; new/deep/a =A",
	"a /home/app":     "home/; home/app/ 700 7:8 @5; home/app/a =A",
	"a b.txt /":       "a =A; b.txt 600 @2000 =B",
	"a b.txt /x":      "x 600 @2000 =B",
	"../../a /x":      "x =A",
	"a /bin/":         "usr/; usr/bin/; usr/bin/a =A",
	"a /escape/x":     "outside/; outside/x =A",
	"a /dangling":     "etc/; etc/new =A",
	"a /home/\xe4":    "home/; home/\xe4 =A",
	"--from /latin /": "\xe4/; \xe4/\xf6 =3",
	"a /tmp":          "tmp =A", // the store's mount points are not the image's
	"a /shared/d/":    "shared/ 2775 0:9; shared/d/ 2755 0:9; shared/d/a =A",
	"a /etc/passwd/":  `error: "/etc/passwd" in the image is not a directory`,
	"a /loop/x":       `error: "/loop/x": too many levels of symbolic links`,
	"missing /x":      `error: "/missing": file does not exist`,
	"odd/.wh.a /":     `error: "/.wh.a": no image can have this name: in a layer, .wh. marks a deletion`,
	"<<EOF=text /d/":  "d/; d/EOF =text",
	"<<EOF=text /x":   "x =text",
	"--chown=app /w/": "w/ 7:8 @0",
	"/home/app":       "",
	// Links among the sources.
	"to-a /d/":   "d/; d/to-a =A",
	"to-dir/c /": "c 4755 =C",
	"to-host /x": `error: "/to-host": file does not exist`,
	"hard /d":    "d/; d/one =1; d/two =>d/one",
	"hard/* /d/": "d/; d/one =1; d/two =1",
	// Directories and wildcards.
	"dir /d":        "d/ @3000; d/c 4755 =C; d/link ->../a; d/sub/ 750; d/sub/d.txt =D",
	"dir/sub /home": "home/; home/d.txt =D",
	"over /home":    "home/; home/app/; home/app/e =E",
	"usrmerge /":    `error: "/bin" is a file or a link in the image, which a directory cannot replace`,
	"odd/home /":    `error: "/home" is a directory in the image, which a file cannot replace`,
	"*.txt /":       "b.txt 600 @2000 =B",
	"*/s?b/* /":     "d.txt =D",
	"to-dir/s* /":   "d.txt =D",
	"none* /d/":     "",
	"[ /":           `error: "/[": syntax error in pattern`,
	// Flags.
	"--chown=app a /home/n/": "home/; home/n/ 7:8; home/n/a 7:8 =A",
	"--chown=3 dir/c /":      "c 4755 3:3 =C",
	"--chown=3:staff a /":    "a 3:9 =A",
	"--chown=nobody a /": `error: the image has no "nobody" in /etc/passwd: add it in an ` +
		"earlier step, or use a number",
	"--chmod=2710 over /n":      "n/ 710; n/app/ 2710; n/app/e 2710 =E",
	"--chmod=u=rwX,go=rX dir /": "c 755 =C; link ->../a; sub/; sub/d.txt =D",
	"--chmod=17777 a /": "error: --chmod=17777 is neither an octal number up to 7777 " +
		"nor like u+x,go=r",
	"--link a /home/app/":          "home/; home/app/; home/app/a =A",
	"--exclude=**/*.txt dir b* /":  "c 4755 =C; link ->../a; sub/ 750",
	"--parents dir/*/*.txt a /":    "a =A; dir/ 700 @3000; dir/sub/ 750; dir/sub/d.txt =D",
	"--parents over/./app/e /home": "home/; home/app/ 700 7:8 @5; home/app/e =E",
	"--parents dir/none /":         `error: "dir/none": file does not exist`,
	// From an image.
	"--from /out /": "one 4750 5:6 +cap =1; other 1000 5:6 =2; other2 5:6 =>other; " +
		"two 5:6 +cap =>one",
	"--from /to-out/one /x": "x 4750 5:6 +cap =1",
	"--from /etc /":         `error: "/etc": file does not exist`,
	// Archives.
	"ADD a /": "a =A",
	"ADD files.tar /": "home/; home/app/ 700 7:8 @5; home/app/f 640 1:2 =F; " +
		"usr/; usr/bin/; usr/bin/g 1:2 =>home/app/f",
	"ADD --chown=3 small.tar /n": "n/ 3:3 @0; n/d/ 711 3:3; n/d/l 3:3 ->/",
	"ADD out.tar /":              `error: unpack "out.tar": "../x": the path leads out of the archive`,
	"ADD cut.tar /":              `error: unpack "cut.tar": "x": unexpected EOF`,
}

func TestCopy(t *testing.T) {
	context := contextOf(t, "a 1:1 =A", "b.txt 600 @2000 =B", "dir/ 700 @3000", "dir/c 4755 =C", "dir/link ->../a",
		"dir/sub/ 750", "dir/sub/d.txt =D", "to-a ->/a", "to-dir ->../dir", "to-host ->../../etc/hostname",
		"hard/two =1", "hard/one =>hard/two", "over/app/", "over/app/e =E", "usrmerge/bin/", "odd/home", "odd/.wh.a",
		"files.tar ="+string(archived(t, "./ 700", "home/app/f 640 1:2 =F", "bin/g =>home/app/f")),
		"small.tar ="+string(archived(t, "d/ 711", "d/l ->/")), "out.tar ="+string(archived(t, "../x")),
		"cut.tar ="+string(archived(t, "x =content")[:515]))
	for _, shared := range []bool{false, true} {
		t.Run(fmt.Sprint("shared=", shared), func(t *testing.T) {
			onto := imageOf(t, shared, archived(t, "etc/", "etc/passwd =app:x:7:8::/:/bin/sh", "etc/group =staff:x:9:",
				"home/", "home/app/ 700 7:8 @5", "usr/", "usr/bin/", "bin ->usr/bin", "escape ->../../outside",
				"dangling ->/etc/new", "loop ->loop", "shared/ 2775 0:9"))
			stage := imageOf(t, shared, archived(t, "out/one 4750 5:6 +cap =1", "out/two =>out/one", "out/gone"),
				archived(t, "out/other 1000 5:6 =2", "out/other2 =>out/other", "out/.wh.gone", "to-out ->/out",
					"latin/\xe4/", "latin/\xe4/\xf6 =3"))
			for line, want := range copies {
				if got := written(t, copyOf(line, context, stage), onto); got != want {
					t.Errorf("%s:\n got %s\nwant %s", line, got, want)
				}
			}
		})
	}
}

func TestCompressed(t *testing.T) {
	plain := archived(t, "a =A")
	var gzipped bytes.Buffer
	w := gzip.NewWriter(&gzipped)
	w.Write(plain)
	w.Close()
	z, _ := zstd.NewWriter(nil)
	forms := map[string][]byte{"gzip": gzipped.Bytes(), "zstd": z.EncodeAll(plain, nil)}
	for _, program := range []string{"bzip2", "xz"} {
		cmd := exec.Command(program)
		cmd.Stdin = bytes.NewReader(plain)
		if data, err := cmd.Output(); err == nil {
			forms[program] = data
		}
	}
	for name, data := range forms {
		if got := written(t, copyOf("ADD x /", contextOf(t, "x ="+string(data)), nil), nil); got != "a =A" {
			t.Errorf("ADD with %s: %s", name, got)
		}
		all, err := ReadContexts(t.Context(), bytes.NewReader(data), t.TempDir(), oneContext)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := fs.ReadFile(all[""], "a"); string(got) != "A" {
			t.Errorf("a context with %s: %q, %v", name, got, err)
		}
		all[""].Close()
	}
	damaged := bytes.Clone(forms["gzip"])
	damaged[len(damaged)-6]++ // its checksum
	t.Setenv("PATH", "")
	for data, want := range map[string]string{string(damaged): "checksum", "\xfd7zXZ\x00....": "install xz"} {
		if got := written(t, copyOf("ADD x /", contextOf(t, "x ="+data), nil), nil); !strings.Contains(got, want) {
			t.Errorf("got %q, want an error with %q", got, want)
		}
	}
}

func TestDigest(t *testing.T) {
	of := func(line string, files fs.FS) string {
		d, err := copyOf(line, files, nil).Digest(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return d.String()
	}
	seen := map[string]string{}
	for _, tree := range []string{
		"d/a =1", "d/a =2", "d/b =1", "d/a 755 =1", "d/a +cap 755 =1", "d/a 755 1:1 =1", "d/a ->1", "d/a ->2", "d/a/",
		"d/a =1;d/b =1", "d/a =1;d/b =>d/a", "d =1",
	} {
		d := of("d /", imageOf(t, false, archived(t, strings.Split(tree, ";")...)))
		if other, ok := seen[d]; ok {
			t.Errorf("%q and %q have one digest", tree, other)
		}
		seen[d] = tree
	}
	want := of("d /", contextOf(t, "d/", "d/a =1"))
	if of("--exclude=x d /", contextOf(t, "d/ @7", "d/x", "d/a @7 3:3 =1", "other")) != want {
		t.Error("times, the client's owners or other files count")
	}
	if of("d /", contextOf(t, "d/", "d/a =2")) == want || of("<<EOF=1 /", nil) == of("<<EOF=2 /", nil) {
		t.Error("contents do not count")
	}
}

func TestArchivesShareLimits(t *testing.T) {
	c, p := contextOf(t, "a.tar ="+string(archived(t, "a"))), &copying{root: newDirectory()}
	a := match{"a.tar", c.root.children["a.tar"]}
	if err := p.add(t.Context(), a, true, "/"); err != nil {
		t.Fatal(err)
	}
	defer p.archives.file.Close()
	p.archives.entries = maxEntries
	if err := p.add(t.Context(), a, true, "/"); err == nil {
		t.Error("the second archive has limits of its own")
	}
}

func TestWriteTree(t *testing.T) {
	files := imageOf(t, false, archived(t, "[d]/ 2750 5:6", "[d]/a =1", "[d]/b =>[d]/a", "d/other", "link ->/[d]"))
	for name, want := range map[string]string{
		"/[d]": "x 2750 5:6; x/a =1; x/b =>x/a", "/link/a": "x =1", "/[d]/*": "",
	} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		err := errors.Join(WriteTree(t.Context(), w, files, name, "x"), w.Close())
		if got := listed(t, b.Bytes()); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestCopyCanceled(t *testing.T) {
	c := copyOf(". /", contextOf(t, "a =A"), nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := c.Digest(ctx)
	failed := c.Write(ctx, io.Discard, nil)
	if !errors.Is(err, context.Canceled) || !errors.Is(failed, context.Canceled) {
		t.Errorf("Digest: %v; Write: %v", err, failed)
	}
}

// BenchmarkSmallFiles copies 100,000 files from a context and from images.
func BenchmarkSmallFiles(b *testing.B) {
	var entries []string
	for i := range 100_000 {
		entries = append(entries, fmt.Sprintf("app/node_modules/p%d/lib/d%d/f%d.js =%01000d", i/100, i/10, i, i))
	}
	data := archived(b, entries...)
	for _, from := range []string{"context", "erofs", "shared"} {
		b.Run(from, func(b *testing.B) {
			var files fs.FS
			if from != "context" {
				files = imageOf(b, from == "shared", archived(b, "base"), data)
			}
			for b.Loop() {
				if from == "context" {
					files = contextOf(b, entries...)
				}
				c := copyOf("app /", files, nil)
				if _, err := c.Digest(b.Context()); errors.Join(err, c.Write(b.Context(), io.Discard, nil)) != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
