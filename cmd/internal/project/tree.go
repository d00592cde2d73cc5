package project

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/caches"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// headSize is how much of a file is examined, in bytes. No env file or private key is larger.
const headSize = 256 << 10

var errHuge = fmt.Errorf("it has more than the %d GiB or %d files and directories that can be sent",
	projectfiles.MaxSize>>30, projectfiles.MaxEntries)

var (
	// secretFile matches the names of env files, keys and logins.
	secretFile = lazyregexp.New(`^\.env($|\.|rc$)|\.(env|key|p12|pfx|jks)$|^\.(npmrc|netrc|pgpass|htpasswd)$`)
	// keystoreFile matches those among them that can be large.
	keystoreFile = lazyregexp.New(`\.(p12|pfx|jks)$`)
	// privateKey matches a private key in PEM, by itself or in a string of JSON.
	privateKey = lazyregexp.New(`(?m)(^|: *")-----BEGIN [A-Z ]*PRIVATE KEY( BLOCK)?-----(\r?$|\\n)`)
)

// entry is a file, directory or link of a tree.
type entry struct {
	tar.Header
	// file is the path of the local file with its content, or "" if there is no content to read.
	file string
	// hash is the SHA-256, in hex, of a file's content or a link's target.
	hash string
	// isSecret is set for an env file or a private key.
	isSecret bool
	// isCarried is set for a leftover. It has no local file, and gets its content from the swarm.
	isCarried bool
	content   []byte
}

// tree is what is sent of a path. The same files give the same entries on all machines.
type tree struct {
	machine compose.Machine
	// secretFiles are secret, whatever their names.
	secretFiles []string
	// isHidden reports whether other mounts cover an entry. It is then sent empty.
	isHidden func(name string) bool
	// keys is set for a tree that is sent.
	keys *keyFilter
	// origins is set for a seed, and only for that.
	origins *origins
	// maxSize and maxEntries limit what is read.
	maxSize    int64
	maxEntries int

	entries []entry
	size    int64
	// data has the names of the databases that a seed leaves out, and unreadable those of its files that cannot be
	// read.
	data, unreadable []string
	// script is the name of a script with Windows line endings, if there is one.
	script string
}

// isSeed reports whether the tree is for a volume, and not for a read-only path.
func (t *tree) isSeed() bool { return t.origins != nil }

// read adds the file or directory at source to the tree, under name. If source itself is a link, it is followed, as
// engines do for a bind mount.
func (t *tree) read(project, source, name string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is neither a file nor a directory", source)
	}
	var at position
	if t.isSeed() && info.IsDir() {
		rules, ignored, err := ignoreRulesAbove(topOf(project), source)
		if err != nil {
			return err
		}
		at.rules = rules
		if ignored {
			at.group = "./*"
		}
	}
	at.file, at.name = source, name
	at.isMounted = true
	return t.add(at, info)
}

// position is an entry's local path and its name in the tree, with the .gitignore rules that apply to it.
type position struct {
	file, name string
	rules      ignoreRules
	// group is the projectfiles.Marks.Group of an entry that git ignores.
	group string
	// isMounted is set for the path itself, which is sent whatever git makes of it.
	isMounted bool
}

func (t *tree) add(at position, info fs.FileInfo) (err error) {
	e := entry{Name: at.name, Mode: t.mode(info.Mode())}
	if t.isSeed() {
		marks := t.origins.of(at, info.Mode())
		if t.origins.leavesOut(at, info.Mode(), marks.Origin) {
			t.withhold(at, info, marks.Origin)
			return nil
		}
		projectfiles.Mark(&e.Header, marks)
	}
	if len(t.entries) >= t.maxEntries {
		return errHuge
	}
	hidden := at.name != "." && t.isHidden(at.name)
	switch {
	case info.IsDir():
		e.Typeflag = tar.TypeDir
		t.entries = append(t.entries, e)
		if hidden {
			return nil
		}
		err = t.addDirectory(at)
	case info.Mode()&fs.ModeSymlink != 0:
		err = t.addLink(e, at.file)
	case !info.Mode().IsRegular():
		return nil // a socket or a pipe belongs to a program on this machine
	case hidden:
		t.addEmptyFile(e)
	case t.keys.holdsBack(at):
	case t.isSeed() && isDatabase(at.file) && !t.origins.sendsDatabase(at):
		t.data = append(t.data, at.name)
	default:
		err = t.addFile(e, at.file, info)
	}
	if t.isSeed() && errors.Is(err, fs.ErrPermission) {
		t.unreadable = append(t.unreadable, at.name)
		return nil
	}
	return err
}

// mode returns the permissions of an entry. Whether the group may write depends on the machine's umask, so that is
// dropped unless everyone may.
func (t *tree) mode(local fs.FileMode) int64 {
	switch {
	case local&fs.ModeSymlink != 0:
		return 0o777
	case t.machine.System == "windows" && local.IsDir():
		return 0o755
	case t.machine.System == "windows":
		return 0o644
	case local&0o002 == 0:
		local &^= 0o020
	}
	return int64(local.Perm())
}

func (t *tree) addDirectory(at position) error {
	children, err := os.ReadDir(at.file)
	if err != nil {
		return err
	}
	if t.isSeed() {
		for _, child := range children {
			if caches.MarksServerDir(child.Name()) {
				t.data = append(t.data, path.Join(at.name, child.Name()))
				return nil
			}
		}
		if at.rules, err = at.rules.with(at.file); err != nil {
			return err
		}
	}
	for _, child := range children {
		if litter(child.Name()) {
			continue
		}
		info, err := child.Info()
		if err != nil {
			return err
		}
		next := position{file: filepath.Join(at.file, child.Name()), name: path.Join(at.name, child.Name())}
		next.rules = at.rules
		next.group = t.groupOf(at, next, info.Mode())
		if err := t.add(next, info); err != nil {
			return err
		}
	}
	return nil
}

// groupOf returns the group of an entry in a directory.
func (t *tree) groupOf(dir, at position, kind fs.FileMode) string {
	if dir.group != "" {
		return dir.group
	}
	if pattern := at.rules.pattern(at.file, kind); pattern != "" {
		return dir.name + "/" + pattern
	}
	if t.isSeed() {
		return t.origins.groupBefore(at)
	}
	return ""
}

func (t *tree) addLink(e entry, file string) error {
	target, err := os.Readlink(file)
	if err != nil {
		return err
	}
	e.Typeflag, e.Linkname = tar.TypeSymlink, filepath.ToSlash(target)
	e.hash = fmt.Sprintf("%x", sha256.Sum256([]byte(e.Linkname)))
	t.entries = append(t.entries, e)
	return nil
}

func (t *tree) addEmptyFile(e entry) {
	e.Typeflag = tar.TypeReg
	e.hash = fmt.Sprintf("%x", sha256.Sum256(nil))
	t.entries = append(t.entries, e)
}

func (t *tree) addFile(e entry, file string, info fs.FileInfo) error {
	if t.size+info.Size() > t.maxSize {
		return errHuge
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	hash := sha256.New()
	content := io.TeeReader(io.LimitReader(f, info.Size()), hash)
	head, err := io.ReadAll(io.LimitReader(content, headSize))
	if err != nil {
		return err
	}
	rest, err := io.Copy(io.Discard, content)
	if err != nil {
		return err
	}
	e.Typeflag = tar.TypeReg
	e.Size = int64(len(head)) + rest
	e.file = file
	e.hash = fmt.Sprintf("%x", hash.Sum(nil))
	e.isSecret = t.isSecret(file, head, e.Size)
	if t.machine.System == "windows" && t.machine.Executable(info.Mode(), head) {
		e.Mode = 0o755
	}
	if bytes.HasPrefix(head, []byte("#!")) && t.machine.NoteText(head) != "" {
		t.script = filepath.Base(file)
	}
	t.size += e.Size
	t.entries = append(t.entries, e)
	return nil
}

// isSecret reports whether a file of a size, which begins with head, is an env file or a private key.
func (t *tree) isSecret(file string, head []byte, size int64) bool {
	if size > headSize {
		return keystoreFile.MatchString(file) || slices.Contains(t.secretFiles, file)
	}
	hasPrivateKey := bytes.Contains(head, []byte("PRIVATE KEY")) && privateKey.Match(head)
	return hasPrivateKey || secretFile.MatchString(filepath.Base(file)) || slices.Contains(t.secretFiles, file)
}

// files lists the tree as a node would.
func (t *tree) files() projectfiles.Files {
	files := make(projectfiles.Files, len(t.entries))
	for _, e := range t.entries {
		listed := projectfiles.EntryOf(&e.Header)
		listed.Hash, listed.Modified = e.hash, 0
		files.Add(e.Name, listed)
	}
	return files
}

// markMounted has a volume get an entry even if git ignores it.
func (t *tree) markMounted(e *entry) {
	marks := projectfiles.MarksOf(&e.Header)
	marks.Mounted = marks.Origin == projectfiles.Ignored || e.isCarried
	projectfiles.Mark(&e.Header, marks)
}

// require makes sure that a volume gets an entry, because something is mounted from it or on it. A missing entry
// becomes a directory.
func (t *tree) require(name string) {
	if name != "." {
		t.require(path.Dir(name))
	}
	i := slices.IndexFunc(t.entries, func(e entry) bool { return e.Name == name })
	parent := slices.IndexFunc(t.entries, func(e entry) bool { return e.Name == path.Dir(name) })
	parentIsDir := parent >= 0 && t.entries[parent].Typeflag == tar.TypeDir
	switch {
	case i >= 0 && t.entries[i].Typeflag == tar.TypeDir:
		t.markMounted(&t.entries[i])
	case i < 0 && (name == "." || parentIsDir):
		t.entries = append(t.entries, entry{Typeflag: tar.TypeDir, Name: name, Mode: 0o755})
	}
}

// isLeftOut reports whether a name belongs to a database or an unreadable file, or is below one.
func (t *tree) isLeftOut(name string) bool {
	return slices.ContainsFunc(slices.Concat(t.data, t.unreadable), func(out string) bool {
		return strings.HasPrefix(name+"/", out+"/")
	})
}
