package compose

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// A load that names no Compose files, or no env files, reads those that the stack's last deploy named.

// Inputs says what a load has read.
type Inputs struct {
	// Record is what the stack remembers of it. It has no Origin.
	Record state.StackInputs
	// Read has the Compose files and the env files, as they are named in messages. Recalled has those that the
	// stack's record has named.
	Read, Recalled []string

	// envFiles are the files that variables can come from, and unset the variables that the files have asked for in
	// vain.
	envFiles []string
	unset    map[string]bool
}

// RemovedLines returns the variables that are not set, although the env files that last had them were read. It has the
// file for each.
func (in *Inputs) RemovedLines(last state.StackInputs) map[string]string {
	removed := map[string]string{}
	for name, file := range last.Variables {
		if in.unset[name] && slices.Contains(in.envFiles, file) {
			removed[name] = file
		}
	}
	return removed
}

// envSources has the env files that variables can come from.
type envSources struct {
	files []string
	// of has the file that gives a variable its value.
	of map[string]string
}

// add notes a file with its values. Those that are already set elsewhere do not count.
func (s *envSources) add(path string, values, elsewhere map[string]string) {
	s.files = append(s.files, path)
	for name := range values {
		if _, isSet := elsewhere[name]; !isSet {
			s.of[name] = path
		}
	}
}

// lastProjectDir returns the project's directory, for a user who is in it or where the last deploy was started.
func (l *load) lastProjectDir() string {
	dir := filepath.Join(l.workDir, l.last.Dir)
	isMissing := func(name string) bool { return !filepath.IsAbs(name) && !isLasting(filepath.Join(dir, name)) }

	// The part of the last path that leads downwards.
	end := path.Join("/", l.last.Dir)
	isInIt := end == "/" || strings.HasSuffix(filepath.ToSlash(l.workDir), end)

	if isInIt && slices.ContainsFunc(l.last.Files, isMissing) {
		return l.workDir
	}
	return dir
}

// recallEnvFiles names the env files of the last deploy, unless the user has named some.
func (l *load) recallEnvFiles() (err error) {
	if len(l.EnvFiles) > 0 || l.Sealed {
		return nil
	}

	dir := l.lastProjectDir()
	if len(l.Files) > 0 && isLasting(l.Files[0]) {
		dir = absolute(filepath.Dir(l.Files[0]))
	}
	l.EnvFiles, err = l.recall(dir, l.last.EnvFiles, "--env-file")
	l.recalledEnvFiles = len(l.EnvFiles) > 0
	return err
}

// recallFiles names the Compose files of the last deploy, unless COMPOSE_FILE has named some.
func (l *load) recallFiles() (err error) {
	if len(l.Files) == 0 {
		l.Files, err = l.recall(l.lastProjectDir(), l.last.Files, "--compose-file")
		l.recalledFiles = len(l.Files) > 0
		return err
	}

	// A .env that is meant for development must not take the place of forgotten flags.
	envFile := l.envSources.of[consts.ComposeFilePath]
	l.filesFromEnv = envFile != ""
	hadFlags := len(l.last.Files) > 0 && !l.last.FilesFromEnv
	if l.filesFromEnv && hadFlags && !slices.Equal(recordedPaths(l.lastProjectDir(), l.Files), l.last.Files) {
		return fmt.Errorf("stack %s was last deployed with %s, but %s in %s names %s: choose with --compose-file",
			l.Stack, strings.Join(l.last.Files, ", "), consts.ComposeFilePath, displayPath(absolute(envFile)),
			strings.Join(l.Files, ", "))
	}
	return nil
}

// recall returns the paths of recorded files, which flag has named.
func (l *load) recall(dir string, recorded []string, flag string) (paths []string, _ error) {
	for _, name := range recorded {
		path := filepath.FromSlash(name)
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		paths = append(paths, displayPath(path))
	}

	if len(paths) > 0 && l.last.ByDeployer {
		return nil, fmt.Errorf("a deployer has chosen the files of stack %s: if they are right, add %s %s this once",
			l.Stack, flag, strings.Join(paths, ","))
	}
	for _, path := range paths {
		if !isLasting(path) {
			return nil, fmt.Errorf("stack %s was last deployed with %s, which is missing here: add that file, or "+
				"name others with %s", l.Stack, path, flag)
		}
	}
	return paths, nil
}

// descriptor matches the names of a process's open files.
var descriptor = lazyregexp.New(`^(-|/dev/stdin|/(dev|proc/self)/fd/\d+)$`)

// isLasting reports whether a later command could read a file too. A pipe is gone by then.
func isLasting(path string) bool {
	if descriptor.MatchString(path) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && (info.Mode().IsRegular() || path == os.DevNull)
}

func absolute(path string) string {
	full, _ := filepath.Abs(path) // findFiles has found the working directory
	return full
}

// recordedPaths returns the lasting files as state.StackInputs names them, for a project in dir.
func recordedPaths(dir string, files []string) (recorded []string) {
	for _, path := range files {
		if !isLasting(path) {
			continue
		}

		relative, err := filepath.Rel(dir, absolute(path))
		if err == nil && (filepath.IsLocal(relative) || !filepath.IsAbs(path)) {
			path = relative
		}
		recorded = append(recorded, filepath.ToSlash(path))
	}
	return recorded
}

// inputs returns what the load has read.
func (l *load) inputs() *Inputs {
	in := &Inputs{
		Record: l.namedFiles(), Read: l.filesRead(), Recalled: l.filesRecalled(),
		unset: map[string]bool{},
	}

	recorded := map[string]string{}
	for _, path := range l.envSources.files {
		for _, name := range recordedPaths(l.dir, []string{absolute(path)}) {
			recorded[path] = name
			in.envFiles = append(in.envFiles, name)
		}
	}

	in.Record.Variables = map[string]string{}
	for name := range l.asked {
		spelled := l.Machine.spelling(l.env, name)
		_, isSet := l.env[spelled]
		path := l.envSources.of[spelled]

		in.unset[name] = !isSet && path == ""
		if recorded[path] != "" {
			in.Record.Variables[name] = recorded[path]
		}
	}
	return in
}

// namedFiles returns the files that the next deploy reads. Where this load has named no lasting ones, the record stays.
func (l *load) namedFiles() (next state.StackInputs) {
	dir := l.lastProjectDir()
	files := recordedPaths(l.dir, l.Files)
	switch {
	case l.foundFiles:
		dir = l.dir
	case l.recalledFiles, len(files) == 0:
		next.Dir, next.Files, next.FilesFromEnv = l.last.Dir, l.last.Files, l.last.FilesFromEnv
		next.ByDeployer = l.last.ByDeployer && len(next.Files) > 0
	default:
		dir = l.dir
		next.Files, next.FilesFromEnv = files, l.filesFromEnv
		if way, _ := filepath.Rel(l.workDir, dir); way != "." {
			next.Dir = filepath.ToSlash(way)
		}
	}

	next.EnvFiles = recordedPaths(dir, l.EnvFiles)
	if l.recalledEnvFiles || len(next.EnvFiles) == 0 {
		next.EnvFiles = l.last.EnvFiles
		next.ByDeployer = next.ByDeployer || (l.last.ByDeployer && len(next.EnvFiles) > 0)
	}
	return next
}

// filesRead returns Inputs.Read.
func (l *load) filesRead() (names []string) {
	for _, path := range slices.Concat(l.stack.Files, l.envSources.files, l.serviceEnvFiles) {
		name := displayPath(absolute(path))
		if isLasting(path) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// filesRecalled returns Inputs.Recalled.
func (l *load) filesRecalled() (names []string) {
	var paths []string
	if l.recalledFiles {
		paths = l.Files
	}
	if l.recalledEnvFiles {
		paths = slices.Concat(paths, l.EnvFiles)
	}

	for _, path := range paths {
		names = append(names, displayPath(absolute(path)))
	}
	return names
}

// readOnce reads a file, or returns what an earlier pass has read. A pipe cannot be read twice.
func (l *load) readOnce(path string, read func() ([]byte, error)) ([]byte, error) {
	if text, isRead := l.texts[path]; isRead {
		return text, nil
	}

	text, err := read()
	if err == nil {
		l.texts[path] = text
	}
	return text, err
}

// readFiles finds and parses the files, and determines the stack's name. If only the files tell the name, it reads them
// once for that, and again with what the stack remembers. It also returns the load if only the name is wrong.
func readFiles(from Source) (*load, error) {
	texts := map[string][]byte{}
	var namedByDir bool
	if from.Stack == "" || from.Recall == nil || CheckName(from.Stack) != nil {
		l, err := readFilesAs(from, state.StackInputs{}, texts)
		if err != nil || from.Recall == nil {
			return l, err
		}

		namedByDir = l.Stack == ""
		from.Stack = cmp.Or(l.Stack, l.dirName())
		if from.Stack == "" || (namedByDir && !from.NameFromDir) {
			return l, nil
		}
	}

	l, err := readFilesAs(from, from.Recall(from.Stack), texts)
	if l != nil {
		l.namedByDir = namedByDir
	}
	return l, err
}
