package compose

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/state"
)

// Machine is the machine on which a command runs. The zero value is a node of the swarm.
type Machine struct {
	// System is a value of runtime.GOOS; "" is Linux.
	System string
	// Home is the user's home directory.
	Home string
	// Remote is set if the swarm is on other machines.
	Remote bool
}

// CheckMount checks whether a mount binds a path of this machine: a path in the home directory or in dirs, or a path
// that only macOS and Windows have. On those systems such a mount is an error. On Linux a node may have the same path,
// so the result is at most a note.
func (m Machine) CheckMount(of mount.Mount, dirs ...string) (note string, err error) {
	source := state.BoundPath(of)
	within := func(dirs ...string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool {
			return dir != "" && strings.HasPrefix(path.Clean(source)+"/", dir+"/")
		})
	}
	own := within(m.Home) || within(dirs...)
	linux := cmp.Or(m.System, "linux") == "linux"
	onlyOnLaptops := !strings.HasPrefix(source, "/") || within("/Users", "/Volumes", "/c/Users", "/mnt/c/Users")
	switch {
	case source == "" || strings.HasPrefix(source, "{{"):
	case linux && own && m.Remote:
		return source + " is not sent to the swarm: the task's node needs that path, too. Files under " +
			"`configs:` are sent; data belongs in a volume", nil
	case !linux && (own || onlyOnLaptops):
		return "", fmt.Errorf("%s is a path of this machine, which no node has: use a config or a secret for a "+
			"file, a volume for data, an image for code, or an absolute path of the node", source)
	}
	return "", nil
}

// NoteText returns a note if the content of a secret or a config is text in a form that Windows writes, and that Linux
// programs often misread. Otherwise it returns "".
func (m Machine) NoteText(data []byte) string {
	first, _, _ := bytes.Cut(data, []byte("\n"))
	switch crlf := bytes.HasSuffix(first, []byte("\r")); {
	case crlf && bytes.HasPrefix(first, []byte("#!")):
		return "it is a script with Windows line endings (CRLF), which Linux cannot run: save it with LF"
	case m.System != "windows":
	case textfile.HasMark(data):
		return "it begins with a byte order mark, which containers will also see: save it as UTF-8 without one"
	case crlf && utf8.Valid(data):
		return "it has Windows line endings (CRLF), which containers will also see: save it with LF unless you " +
			"intend that"
	}
	return ""
}

// variables returns an environment as a map. On Windows it adds PWD and HOME, which Compose files use for paths.
// Without them "${PWD}/data" would become the node's /data.
func (m Machine) variables(env []string, wd string) map[string]string {
	all := map[string]string{}
	if m.System == "windows" && m.Home != "" {
		all["PWD"], all["HOME"] = wd, m.Home
	}
	for _, kv := range env {
		if k, v, ok := strings.Cut(kv, "="); ok && k != "" && k != "_" { // users never mean a shell's $_
			all[k] = v
		}
	}
	return all
}

// spelling returns the name under which env has a variable. Windows ignores the case, if no name is exactly the same.
func (m Machine) spelling(env map[string]string, name string) string {
	if _, exact := env[name]; !exact && m.System == "windows" {
		for _, other := range slices.Sorted(maps.Keys(env)) {
			if strings.EqualFold(other, name) {
				return other
			}
		}
	}
	return name
}

// ownDirs returns the directories of the files, and the paths outside them that their volumes name with "../".
func (s *sourceFiles) ownDirs(project string) (dirs []string) {
	if s.sealed || s.own != nil {
		return s.own
	}
	for _, f := range s.files {
		dir, _ := filepath.Abs(filepath.Dir(f.path))
		dirs = append(dirs, dir)
		for _, doc := range f.docs {
			for _, service := range items(workloads(doc)) {
				for _, v := range items(child(service, "volumes")) {
					source, _, _ := strings.Cut(cmp.Or(scalar(v), scalar(child(v, "source"))), ":")
					if strings.Contains(source, "..") && source[0] != '/' {
						dirs = append(dirs, s.path(source, dir), s.path(source, project))
					}
				}
			}
		}
	}
	s.own = dirs
	return dirs
}
