package image

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/upload"
	"github.com/meshswarm/meshswarm/internal/textfile"
)

// Limits of the built-in engine. The limits of the context apply to all contexts of a build together.
const (
	maxDockerfile   = 1 << 20
	maxBuildSecret  = 500 << 10
	maxContextBytes = 2 << 30
	maxContextFiles = 500_000
)

// partRecord is the PAX record that marks entries which do not belong to the main context: the Dockerfile, secrets and
// named contexts. Only the built-in engine knows it.
const partRecord = "MESHSWARM.part"

// foreignDockerfile is the name under which Docker gets a Dockerfile that is not among the context's files.
const foreignDockerfile = ".dockerfile.meshswarm"

// buildContext lists what is sent for a build, as one tar archive.
type buildContext struct {
	builtin    bool
	dockerfile string // its name in the request
	text       []byte // of the Dockerfile
	entries    []contextEntry
	size       int64
	// crlf names the first few scripts whose first line ends with CRLF, in the Dockerfile and, after write, in files.
	crlf []string
	// finder recognizes the keys of swarms, which are left out. keyNotes names them.
	finder   keyfile.Finder
	keyNotes []string
}

// contextEntry is an entry of the archive: the local file, directory or link at path, or else the bytes in data. part
// is its value of partRecord.
type contextEntry struct {
	part, name, path, link string
	info                   fs.FileInfo
	data                   []byte
}

// newBuildContext lists the files of a build. Without a directory, the context is empty.
func newBuildContext(b *compose.Build, builtin bool) (*buildContext, error) {
	c := &buildContext{builtin: builtin, dockerfile: "Dockerfile", finder: keyfile.Local()}
	if info, err := os.Stat(b.Context); b.Context != "" && (err != nil || !info.IsDir()) {
		return nil, fmt.Errorf("%s is not a directory to build from", b.Context)
	}
	dir, err := filepath.Abs(b.Context)
	text, file := []byte(b.Inline), ""
	if b.Inline == "" && err == nil {
		file = cmp.Or(b.Dockerfile, "Dockerfile")
		if !filepath.IsAbs(file) {
			file = filepath.Join(dir, file)
		}
		if lower := filepath.Join(dir, "dockerfile"); b.Dockerfile == "" && !exists(file) && exists(lower) {
			file = lower
		}
		text, err = readFile(file, maxDockerfile)
		if b.Dockerfile == "" && errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s has no Dockerfile: name one with --file, or `dockerfile:` in Compose", dir)
		}
		inside, _ := filepath.Rel(dir, file)
		c.dockerfile = cmp.Or(filepath.ToSlash(inside), filepath.Base(file))
	}
	if err != nil {
		return nil, fmt.Errorf("read the Dockerfile: %w", err)
	}
	if err := textfile.CheckUTF8(text); err != nil {
		return nil, fmt.Errorf("%s: %w", cmp.Or(file, "the Dockerfile"), err)
	}
	c.text = text
	if hasCRLFHeredoc(text) {
		c.crlf = []string{"the heredocs of the Dockerfile"}
	}
	if builtin {
		c.dockerfile = path.Base(c.dockerfile)
		c.entries = append(c.entries, contextEntry{part: "dockerfile", name: c.dockerfile, data: text})
		for _, id := range slices.Sorted(maps.Keys(b.Secrets)) {
			c.entries = append(c.entries, contextEntry{part: "secret", name: id, data: b.Secrets[id]})
		}
	}
	if b.Context != "" {
		if err := c.addDirectory("", dir, file); err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.Contexts)) {
		if ref, ok := strings.CutPrefix(b.Contexts[name], compose.ImageContext); ok {
			c.entries = append(c.entries, contextEntry{part: "image:" + name, name: "ref", data: []byte(ref)})
		} else if isRemote(b.Contexts[name]) {
			continue // Build.Run lists it once it is cloned
		} else if err := c.addDirectory("context:"+name, b.Contexts[name], ""); err != nil {
			return nil, fmt.Errorf("context %s: %w", name, err)
		}
	}
	if err := c.refuseKeysInGit(); err != nil {
		return nil, err
	}
	if builtin {
		return c, c.checkSize(maxContextBytes, maxContextFiles)
	}
	if file == "" || !slices.ContainsFunc(c.entries, func(e contextEntry) bool {
		return e.name == c.dockerfile && e.info.Mode().IsRegular()
	}) {
		c.dockerfile = foreignDockerfile
		c.entries = append(c.entries, contextEntry{name: c.dockerfile, data: text})
	}
	return c, nil
}

// hasCRLFHeredoc reports whether a Dockerfile has a heredoc whose lines end with CRLF. BuildKit's parser drops the CR
// from instructions, but not from heredocs.
func hasCRLFHeredoc(dockerfile []byte) bool {
	ends := map[string]bool{}
	for line := range strings.Lines(string(dockerfile)) {
		if ends[strings.TrimLeft(line, "\t")] {
			return true
		}
		for word := range strings.FieldsSeq(line) {
			if name, ok := strings.CutPrefix(word, "<<"); ok && name != "" {
				end := strings.Trim(name, `-"'`)
				ends[end+"\r\n"], ends[end] = true, strings.HasSuffix(line, "\r\n") // the last line may have no break
			}
		}
	}
	return false
}

// stepHasFailed reports whether a build has failed because the program of a step did. The engines report that only in
// the error's text.
func stepHasFailed(err error) bool { return strings.Contains(err.Error(), "exit code") }

// noteLineEndings names the scripts with CRLF, unless the build has failed for another reason than a step's program.
func (c *buildContext) noteLineEndings(w io.Writer, failure error) {
	if len(c.crlf) > 0 && (failure == nil || stepHasFailed(failure)) {
		fmt.Fprintf(w, "note: scripts with Windows line endings (CRLF) fail on Linux, often with \"not found\": save "+
			"them with LF: %s\n", strings.Join(c.crlf, ", "))
	}
}

// unreadable adds the remedy to the error for a file that the account may not read, such as a database's directory.
func unreadable(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; if the build does not need it, add it to .dockerignore", err)
	}
	return err
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// ignored reads the Dockerfile's own ignore file, or else the directory's. dockerfile may be empty.
func ignored(dir, dockerfile string) (*patternmatcher.PatternMatcher, error) {
	name := dockerfile + ".dockerignore"
	if dockerfile == "" || !exists(name) {
		name = filepath.Join(dir, ".dockerignore")
	}
	text, err := readFile(name, maxDockerfile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// The builder reads the file again, and Docker's would exclude nothing by one in UTF-16.
	if err := textfile.CheckUTF8(text); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	patterns, err := ignorefile.ReadAll(bytes.NewReader(text))
	m, invalid := patternmatcher.New(patterns)
	if err = cmp.Or(err, invalid); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return m, nil
}

// mayInclude reports whether a pattern with "!" could match something in a directory.
func mayInclude(m *patternmatcher.PatternMatcher, dir string) bool {
	return slices.ContainsFunc(m.Patterns(), func(p *patternmatcher.Pattern) bool {
		pattern := filepath.ToSlash(p.String())
		wild := strings.IndexAny(pattern, `*?[\`)
		namesDir := strings.HasPrefix(pattern, dir+"/")
		mayMatchDir := wild >= 0 && strings.HasPrefix(dir+"/", pattern[:wild])
		return p.Exclusion() && (namesDir || mayMatchDir)
	})
}

// addDirectory adds what is not ignored. It follows no link below the directory, and skips sockets and devices.
func (c *buildContext) addDirectory(part, dir, dockerfile string) error {
	m, err := ignored(dir, dockerfile)
	if err != nil {
		return err
	}
	var above []contextEntry // ignored directories, which are sent if something in them is
	firstNames := map[[2]uint64]string{}
	// With the separator, dir may be a link itself.
	return filepath.WalkDir(dir+string(filepath.Separator), func(file string, d fs.DirEntry, failed error) error {
		name, _ := filepath.Rel(dir, file)
		e := contextEntry{part: part, name: filepath.ToSlash(name), path: file}
		skip, err := m.MatchesOrParentMatches(name)
		skip = skip && name != "."
		isIgnoredDir := skip && d.IsDir()
		switch {
		case err != nil:
			return fmt.Errorf(".dockerignore: %w", err)
		case isIgnoredDir && (!mayInclude(m, e.name) || errors.Is(failed, fs.ErrPermission)):
			return fs.SkipDir
		case failed != nil:
			return unreadable(failed)
		case skip && !d.IsDir(), name == "." && part == "",
			d.Type()&(fs.ModeSocket|fs.ModeDevice|fs.ModeNamedPipe) != 0,
			runtime.GOOS == "darwin" && !d.IsDir() && strings.HasPrefix(d.Name(), "._"): // AppleDouble
			return nil
		}
		if isKey, err := c.isKey(e, d); isKey {
			return err
		}
		e.info, err = d.Info()
		if skip && errors.Is(err, fs.ErrPermission) {
			return fs.SkipDir
		} else if err != nil {
			return unreadable(err)
		}
		if d.Type()&(fs.ModeSymlink|fs.ModeIrregular) != 0 { // on Windows, junctions and files of a cloud are irregular
			e.link, err = os.Readlink(file)
			if err != nil && d.Type() == fs.ModeSymlink {
				return err
			}
		}
		if id, shared := sharedInode(e.info); shared {
			e.link = firstNames[id]
			firstNames[id] = cmp.Or(e.link, e.name)
		}
		above = slices.DeleteFunc(above, func(a contextEntry) bool { return !strings.HasPrefix(e.name, a.name+"/") })
		above = append(above, e)
		if !skip {
			c.entries = append(c.entries, above...)
			above = above[:0]
			c.size += e.size()
		}
		return nil
	})
}

func (e contextEntry) size() int64 {
	if e.info == nil || e.info.IsDir() || e.link != "" {
		return int64(len(e.data))
	}
	return e.info.Size()
}

// checkSize refuses a context that is over a limit, and names its largest parts.
func (c *buildContext) checkSize(maxBytes int64, maxFiles int) error {
	total, limit := c.size, maxBytes
	weigh := contextEntry.size
	format := func(n int64) string { return units.BytesSize(float64(n)) }
	if total <= limit {
		total, limit = int64(len(c.entries)), int64(maxFiles)
		weigh = func(contextEntry) int64 { return 1 }
		format = func(n int64) string { return fmt.Sprint(n, " files") }
	}
	if total <= limit {
		return nil
	}
	sums := map[string]int64{}
	for _, e := range c.entries {
		top, _, _ := strings.Cut(e.name, "/")
		sums[top] += weigh(e)
	}
	tops := slices.Sorted(maps.Keys(sums))
	slices.SortStableFunc(tops, func(a, b string) int { return cmp.Compare(sums[b], sums[a]) })
	tops = tops[:min(3, len(tops))]
	for i, top := range tops {
		tops[i] = fmt.Sprintf("%s (%s)", top, format(sums[top]))
	}
	return fmt.Errorf("the context is %s, and the limit is %s: add what the build does not need to .dockerignore. "+
		"The largest parts: %s", format(total), format(limit), strings.Join(tops, ", "))
}

// write writes the archive. It adds the same bytes to sum, unless that is nil.
func (c *buildContext) write(w io.Writer, sum *inputsHash) error {
	buffered := bufio.NewWriterSize(w, 256<<10)
	t, r := tar.NewWriter(buffered), bufio.NewReaderSize(nil, 64<<10)
	var files io.Writer = t
	if sum != nil {
		files = io.MultiWriter(t, sum)
	}

	for _, e := range c.entries {
		if sum != nil {
			sum.addEntry(e)
		}
		err := t.WriteHeader(e.header(runtime.GOOS))
		if err == nil && e.info == nil {
			_, err = t.Write(e.data)
		} else if err == nil && e.size() > 0 {
			err = c.writeFile(files, e, r)
		}
		if err != nil {
			return fmt.Errorf("send %s: %w", e.name, err)
		}
	}
	return cmp.Or(t.Close(), buffered.Flush())
}

// secretsEnd returns how many bytes at the start of the archive include all build secrets.
func (c *buildContext) secretsEnd() int64 {
	for i, e := range slices.Backward(c.entries) {
		if e.part == "secret" {
			var size upload.Counter
			start := buildContext{entries: c.entries[:i+1]}
			_ = start.write(&size, nil) // these entries are in memory, and would fail the whole archive too
			return int64(size)
		}
	}
	return 0
}

// header returns the entry's tar header, with root as the owner and no extended attributes. Windows has no modes, so
// docker makes everything executable.
func (e contextEntry) header(goos string) *tar.Header {
	h := &tar.Header{Name: e.name, Typeflag: tar.TypeReg, Mode: 0o644, Size: e.size()}
	if e.part != "" {
		h.PAXRecords = map[string]string{partRecord: e.part}
	}
	if e.info == nil {
		return h
	}
	mode := e.info.Mode()
	h.Mode = int64(mode.Perm())
	h.ModTime = e.info.ModTime().Truncate(time.Second)
	for i, bit := range []fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if mode&bit != 0 {
			h.Mode |= 0o1000 << i
		}
	}
	if goos == "windows" {
		h.Mode = h.Mode&0o755 | 0o111
	}
	if mode.IsDir() {
		h.Typeflag, h.Name = tar.TypeDir, e.name+"/"
	} else if e.link != "" && mode.IsRegular() {
		h.Typeflag, h.Linkname = tar.TypeLink, e.link
	} else if e.link != "" {
		h.Typeflag, h.Linkname = tar.TypeSymlink, filepath.ToSlash(e.link)
	}
	return h
}

// writeFile copies a file through the buffer r.
func (c *buildContext) writeFile(w io.Writer, e contextEntry, r *bufio.Reader) error {
	f, err := os.Open(e.path)
	if err != nil {
		return unreadable(err)
	}
	defer f.Close()
	r.Reset(struct{ io.Reader }{f}) // the file's own WriteTo would allocate a buffer
	start, _ := r.Peek(int(min(e.size(), 256)))
	line, _, _ := bytes.Cut(start, []byte("\n"))
	isScriptWithCRLF := bytes.HasPrefix(line, []byte("#!")) && bytes.HasSuffix(line, []byte("\r"))
	if isScriptWithCRLF && len(c.crlf) < 5 && !slices.Contains(c.crlf, e.name) {
		c.crlf = append(c.crlf, e.name)
	}
	n, err := r.WriteTo(w)
	hasGrown := errors.Is(err, tar.ErrWriteTooLong)
	hasShrunk := err == nil && n != e.size()
	if hasGrown || hasShrunk {
		return errors.New("it changed during the upload: build again, or add it to .dockerignore")
	}
	return err
}
