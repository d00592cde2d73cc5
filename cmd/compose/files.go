package compose

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"

	"github.com/meshswarm/meshswarm/state"
)

// fileSearch is what a load knows of the way to its files.
type fileSearch struct {
	workDir string
	// last is what the stack remembers.
	last state.StackInputs
	// foundFiles is set if nothing has named the Compose files, and filesFromEnv if an env file has.
	foundFiles, filesFromEnv        bool
	recalledFiles, recalledEnvFiles bool
	// texts has the Compose files and env files that have been read, by path.
	texts map[string][]byte
	// dotEnvRead is the .env file that has been read.
	dotEnvRead string
	envSources *envSources
	// asked has the names of all variables that have been looked up.
	asked map[string]bool
}

// findFiles determines which files are read, what relative paths start from, and which variables the files may use.
func (l *load) findFiles() (err error) {
	if l.workDir, err = os.Getwd(); err != nil {
		return err
	}
	l.dir, l.env = l.workDir, l.Machine.variables(l.Env, l.workDir)

	steps := []func() error{l.recallEnvFiles, l.namedEnvFiles}
	if len(l.Files) == 0 {
		steps = append(steps, l.dotEnv, l.filesOfVariable, l.recallFiles, l.defaultFiles)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}

	if l.Files[0] != stdin {
		if l.dir, err = filepath.Abs(filepath.Dir(l.Files[0])); err != nil {
			return err
		}
	}
	return l.dotEnv()
}

// namedEnvFiles reads the files of --env-file. A later file overrides an earlier one, and the process's own variables
// override all.
func (l *load) namedEnvFiles() error {
	own := maps.Clone(l.env)
	for _, file := range l.EnvFiles {
		found, err := l.envFile(file)
		if err != nil {
			return fmt.Errorf("env file: %w", err)
		}
		l.envSources.add(file, found, own)
		maps.Copy(l.env, found)
		maps.Copy(l.env, own)
	}
	return nil
}

// dotEnv reads the .env file of l.dir, unless --env-file names others. It does not replace variables that are already
// set.
func (l *load) dotEnv() error {
	if l.Sealed {
		return nil
	}
	path := filepath.Join(l.dir, ".env")
	off, _ := strconv.ParseBool(l.env[consts.ComposeDisableDefaultEnvFile])
	if len(l.EnvFiles) > 0 || off || l.dotEnvRead == path {
		return nil
	}
	if info, err := os.Stat(path); err != nil || info.IsDir() {
		return nil
	}
	l.dotEnvRead = path
	found, err := l.envFile(path)
	if err != nil {
		return fmt.Errorf("env file: %w", err)
	}
	l.envSources.add(path, found, l.env)
	maps.Copy(found, l.env)
	l.env = found
	return nil
}

func (l *load) envFile(path string) (map[string]string, error) {
	text, err := l.readOnce(path, func() ([]byte, error) { return readLimited(path, maxEnvFile) })
	if err != nil {
		return nil, err
	}

	found := map[string]string{}
	notes, err := parseEnvFile(path, text, l.lookup, found)
	l.notes = append(l.notes, notes...)
	return found, err
}

func (l *load) lookup(name string) (string, bool) {
	l.asked[name] = true
	spelled := l.Machine.spelling(l.env, name)
	if spelled != name {
		note := fmt.Sprintf("variable %s has the value of %s: only Windows ignores the case", name, spelled)
		if !slices.Contains(l.notes, note) {
			l.notes = append(l.notes, note)
		}
	}
	v, ok := l.env[spelled]
	return v, ok
}

// filesOfVariable takes the files from COMPOSE_FILE, which may come from an env file.
func (l *load) filesOfVariable() error {
	separator := cmp.Or(l.env[consts.ComposePathSeparator], string(os.PathListSeparator))
	for name := range strings.SplitSeq(l.env[consts.ComposeFilePath], separator) {
		name = strings.TrimSpace(name)
		if name == "" {
			continue
		}
		if _, err := os.Stat(name); name != stdin && err != nil {
			return fmt.Errorf("%s: %w: separate the files by %q (or by the value of %s)",
				consts.ComposeFilePath, err, separator, consts.ComposePathSeparator)
		}
		l.Files = append(l.Files, name)
	}
	return nil
}

// defaultFiles finds the files as Compose does if none is named: the one in the working directory, and its override.
func (l *load) defaultFiles() error {
	if len(l.Files) > 0 {
		return nil
	}

	l.foundFiles = true
	l.Files = l.firstOf(cli.DefaultFileNames)
	if len(l.Files) == 0 {
		return fmt.Errorf("there is no Compose file here (%s): name one with --compose-file",
			strings.Join(cli.DefaultFileNames, ", "))
	}
	if override := l.firstOf(cli.DefaultOverrideFileNames); len(override) > 0 {
		l.noteValue("%s is read after %s, as docker compose does: --compose-file %[2]s leaves it out",
			override[0], l.Files[0])
		l.Files = append(l.Files, override[0])
	}
	return nil
}

// firstOf returns the first of these names that exists as a file, and adds a note if there are others.
func (l *load) firstOf(names []string) []string {
	var found []string
	for _, name := range names {
		if _, err := os.Stat(name); err == nil {
			found = append(found, name)
		}
	}
	if len(found) < 2 {
		return found
	}
	l.noteValue("%s is read and %s is not: name the files with --compose-file", found[0], strings.Join(found[1:], ", "))
	return found[:1]
}

// chooseName determines the stack's name: the one on the command line, the one in the files, or COMPOSE_PROJECT_NAME.
// It may be empty. If the last two differ, the error is a *twoNamesError: Compose prefers the variable, and a stack
// that was deployed before has the files' name, so either choice could update the wrong stack.
func (l *load) chooseName() error {
	if l.Stack != "" {
		return CheckName(l.Stack)
	}
	at, variable := "", l.env[projectVariable]
	l.Stack = l.nameInFiles(l.lookup)
	switch {
	case l.Stack != "":
		at = l.sources.position("name")
		if variable != "" && variable != l.Stack {
			return &twoNamesError{at: at, inFiles: l.Stack, variable: variable}
		}
	case variable != "":
		l.Stack, at = variable, projectVariable+": "
	default:
		return nil
	}
	if err := CheckName(l.Stack); err != nil {
		return fmt.Errorf("%s%w", at, err)
	}
	return nil
}

// twoNamesError says that the files and COMPOSE_PROJECT_NAME name different stacks.
type twoNamesError struct{ at, inFiles, variable string }

func (e *twoNamesError) Error() string {
	return fmt.Sprintf("%sthe file names the stack %s, but %s says %s: add the one that you mean to the command, as "+
		"in `meshswarm deploy %[4]s`", e.at, e.inFiles, projectVariable, e.variable)
}
