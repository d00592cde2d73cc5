package project

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/raft/state"
)

// placeholders are files that only keep a directory in Git.
var placeholders = []string{".gitkeep", ".keep", ".gitignore"}

// litter reports whether a file is never sent, because it differs between checkouts of a project.
func litter(name string) bool {
	return name == ".git" || name == ".DS_Store" || name == "Thumbs.db" || strings.HasPrefix(name, "._")
}

// hasFiles reports whether a directory has more than placeholders, or cannot be read. It leaves out some paths.
func hasFiles(dir string, except []string) bool {
	found := errors.New("found")
	return filepath.WalkDir(dir+string(filepath.Separator), func(file string, d fs.DirEntry, err error) error {
		switch {
		case d == nil:
			return err
		case slices.Contains(except, filepath.Clean(file)) || litter(d.Name()):
			if d.IsDir() {
				return fs.SkipDir
			}
		case err != nil, !d.IsDir() && !slices.Contains(placeholders, d.Name()):
			return found
		}
		return nil
	}) != nil
}

// fileType matches names that hardly any directory has.
var fileType = regexp.MustCompile(
	`^\.env|.\.(conf|cfg|cnf|ini|json|ya?ml|toml|xml|properties|env|pem|crt|key|sql|sqlite3?|db|sh|py|txt|html)$`)

// looksLikeFile reports whether the names of a mount whose source is missing are those of a file.
func looksLikeFile(source, target string) bool {
	name := path.Base(source)
	ext := path.Ext(name)
	return fileType.MatchString(name) || strings.HasSuffix(name, "file") && name == path.Base(target) ||
		len(ext) > 2 && ext != name && ext == path.Ext(target)
}

// instruction matches those of a Dockerfile that say where files go: its name, and its arguments without flags.
var instruction = regexp.MustCompile(`(?im)^\s*(FROM|WORKDIR|COPY|ADD)\s+(?:--(?:chown|chmod|link)\S*\s+)*(.*)`)

// holdsCode reports whether a mount covers the code in an image with its source: the build's context, or src in that.
func holdsCode(m compose.Bind, b *compose.Build) bool {
	from, target := "src", path.Clean(m.Target)
	if rel, err := filepath.Rel(m.Source, b.Context); err == nil && filepath.IsLocal(rel) {
		from, target = ".", path.Join(target, filepath.ToSlash(rel))
	} else if m.Source != filepath.Join(b.Context, from) {
		return false
	}
	text, file := []byte(b.Inline), cmp.Or(b.Dockerfile, "Dockerfile")
	if !filepath.IsAbs(file) {
		file = filepath.Join(b.Context, file)
	}
	if b.Inline == "" {
		text, _ = os.ReadFile(file) // the build reports it
	}
	const unknown = "$" // like a variable
	dir := unknown
	resolve := func(to string) string {
		if path.IsAbs(to) {
			return path.Clean(to)
		}
		return path.Join(dir, to)
	}
	for _, found := range instruction.FindAllStringSubmatch(string(text), -1) {
		args := strings.FieldsFunc(found[2], func(c rune) bool { return strings.ContainsRune("[]\", \t\r", c) })
		switch name := strings.ToUpper(found[1]); {
		case name == "FROM":
			dir = unknown
		case name == "WORKDIR" && len(args) == 1:
			dir = resolve(args[0])
		case len(args) == 2 && (path.Clean(args[0]) == "." || path.Clean(args[0]) == from):
			to := resolve(args[1])
			if path.Clean(args[0]) != from {
				to = path.Join(to, from)
			}
			if to == target || strings.Contains(to, unknown) {
				return true
			}
		}
	}
	return false
}

// dataFile matches the names of files that programs keep their data in.
var dataFile = regexp.MustCompile(`^(PG_VERSION|ibdata1|WiredTiger|acme\.json)$|\.(rdb|aof|sqlite3?)$`)

var errLink = errors.New("is a link that leads")

var errTooLarge = fmt.Errorf("it has more than the %d KiB or %d files and directories that can be sent",
	state.MaxArchive>>10, state.MaxArchiveEntries)

// archive is a file or directory in the form of state.ArchiveMode. The same files give the same bytes on all machines.
type archive struct {
	machine compose.Machine
	// roots are the directories that links may lead to, the project's first. except is left out.
	roots, except []string

	data    bytes.Buffer
	entries int
	// database names a file with a program's data, and script one with Windows line ends.
	database, script string
}

func (a *archive) pack(source string) error {
	for i, dir := range a.roots {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			a.roots[i] = resolved
		}
	}
	w := tar.NewWriter(&a.data)
	if err := a.add(w, source, "."); err != nil {
		return err
	}
	if err := w.Close(); err != nil || a.data.Len() < state.MaxArchive {
		return err
	}
	return errTooLarge
}

// emptyArchive returns the archive of an empty directory.
func emptyArchive() ([]byte, error) {
	var data bytes.Buffer
	w := tar.NewWriter(&data)
	if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: ".", Mode: 0o755}); err != nil {
		return nil, err
	}
	err := w.Close()
	return data.Bytes(), err
}

// add writes a file, or a directory with its content. Links are followed.
func (a *archive) add(w *tar.Writer, file, name string) error {
	resolved, err := filepath.EvalSymlinks(file)
	if info, _ := os.Lstat(file); err != nil && info != nil {
		return fmt.Errorf("%s %w nowhere", file, errLink)
	} else if err != nil {
		return err
	}
	if parent, _ := filepath.EvalSymlinks(filepath.Dir(file)); name != "." &&
		strings.HasPrefix(parent+string(filepath.Separator), resolved+string(filepath.Separator)) {
		return fmt.Errorf("%s %w in a circle", file, errLink)
	}
	if !slices.ContainsFunc(a.roots, func(dir string) bool {
		rel, err := filepath.Rel(dir, resolved)
		return err == nil && filepath.IsLocal(rel)
	}) {
		return fmt.Errorf("%s %w out of the project", file, errLink)
	}
	info, err := os.Stat(resolved)
	switch a.entries++; {
	case err != nil:
		return err
	case slices.Contains(strings.Split(filepath.ToSlash(resolved), "/"), ".git"),
		name != "." && resolved == filepath.Join(a.roots[0], ".env"):
		return fmt.Errorf("%s would send the project's .git or .env", file)
	case a.entries > state.MaxArchiveEntries, a.data.Len() > state.MaxArchive:
		return errTooLarge
	case info.Mode().IsRegular():
		return a.addFile(w, resolved, name, info.Mode())
	case !info.IsDir():
		return fmt.Errorf("%s is neither a file nor a directory", file)
	}
	if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755}); err != nil {
		return err
	}
	entries, err := os.ReadDir(resolved)
	for _, e := range entries {
		if next := filepath.Join(file, e.Name()); err == nil && !litter(e.Name()) && !slices.Contains(a.except, next) {
			err = a.add(w, next, path.Join(name, e.Name()))
		}
	}
	return err
}

func (a *archive) addFile(w *tar.Writer, file, name string, mode fs.FileMode) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, state.MaxArchive))
	if err != nil {
		return err
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(data))}
	if a.machine.Executable(mode, data) {
		h.Mode = 0o755
	}
	if bytes.HasPrefix(data, []byte("SQLite format 3\x00")) || dataFile.MatchString(filepath.Base(file)) {
		a.database = filepath.Base(file)
	}
	if bytes.HasPrefix(data, []byte("#!")) && a.machine.NoteText(data) != "" {
		a.script = filepath.Base(file)
	}
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	_, err = w.Write(data)
	return err
}
