package project

import (
	"archive/tar"
	"bytes"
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
	"github.com/meshswarm/meshswarm/internal/checkout"
	"github.com/meshswarm/meshswarm/raft/state"
)

// The archives that nodes of 0.4 unpack are small, and have neither links nor private modes. A path that was sent in
// this form keeps it while it can, since another form would replace its tasks, and may lock them out of their files.

// plainOwner is the owner in a reference to such an archive. References to other archives name none.
const plainOwner = "0"

// sendPlain packs a place into a secret, and has the services mount that.
func (a *adapter) sendPlain(p *place) error {
	packed := archive{machine: a.Machine, roots: []string{a.Dir}, except: []string{filepath.Join(a.Dir, ".env")}}
	if p.As != "" || strings.HasPrefix(p.Path, "..") {
		packed.roots = append(packed.roots, p.Source)
	}
	for _, o := range a.places {
		if o.isBelow(p.Path) && o.isVolume() {
			packed.except = append(packed.except, o.Source)
		}
	}
	if err := a.checkPacked(p, &packed, packed.pack(p.Source)); err != nil {
		return err
	}
	name := a.secretName(p.Path)
	a.addSecret(name, p.Path, packed.data.Bytes())
	a.mountArchive(p, name, plainOwner)
	files, _ := checkout.Read(bytes.NewReader(packed.data.Bytes())) // it has just been written
	a.Sent = append(a.Sent, Sent{Path: p.Path, Secret: name, files: files})
	text := "it is sent to the swarm, and is read-only"
	if p.writes && p.As == "" && !a.swarm.Guesses {
		text += "; if a service writes there, write " + line(p.Bind, compose.MountCopy)
	} else if p.writes && p.As == "" && isDir(p.Source) {
		text += "; if a service writes there, write " + line(p.Bind, compose.MountVolume)
	} else if p.writes && p.As == "" {
		text += "; if a service writes to it, mount a directory in its place"
	}
	a.Conversions = append(a.Conversions, Conversion{Do: "send", Path: p.Path, Text: text, Known: p.known})
	a.noteScript(p, packed.script)
	return nil
}

// checkPacked adds the remedy to an error of packing, and refuses to send a database that a service would write to.
func (a *adapter) checkPacked(p *place, packed *archive, err error) error {
	writesByDefault := p.writes && p.As == ""
	if err == nil && packed.database != "" && writesByDefault {
		err = fmt.Errorf("%s is a program's data, and what is sent is read-only", packed.database)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist) && packed.entries == 0 && p.known:
		return errors.New("the deployed services have its files, and it is missing here: deploy from a checkout that " +
			"has it, or remove the mount")
	case errors.Is(err, fs.ErrNotExist) && packed.entries == 0:
		return errors.New("it is missing on this machine: create it, or correct the source")
	case errors.Is(err, errLink):
		return fmt.Errorf("%w: remove it, or put a copy in its place", err)
	case !isDir(p.Source):
		return fmt.Errorf("%w; put the file into the image, or for data mount a directory in its place", err)
	}
	return fmt.Errorf("%w. For data, write %s, and to start with these files, first run `tar -C %s -c . | meshswarm "+
		"volume import %s`. Other files belong in the image", err, line(p.Bind, compose.MountVolume), p.Path,
		a.volumeName(p.Path))
}

var errTooLarge = fmt.Errorf("it has more than the %d KiB or %d files and directories that can be sent",
	state.MaxArchive>>10, state.MaxArchiveEntries)

// archive is a file or directory in the form of state.ArchiveMode. The same files give the same bytes on all machines.
type archive struct {
	machine compose.Machine
	// roots are the directories that links may lead to, the project's first. except is left out.
	roots, except []string

	data    bytes.Buffer
	entries int
	// database names a file with a program's data, and script names a script with Windows line endings.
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
	a.entries++
	switch {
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
