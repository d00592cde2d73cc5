package projects

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/integration/internal/images"
)

// The sources of a generated project's mounts that are no paths.
const (
	namedVolume   = "named"
	unnamedVolume = "unnamed"
	imageVolume   = "image"
)

var (
	// sources are all that a generated project may mount.
	sources = []string{".", "./dir", "./dir/sub", "./file", "./large", "./empty", "./missing", namedVolume,
		unnamedVolume, imageVolume}
	// firstFiles are in each checkout at first. The one in ./large is too large for a secret.
	firstFiles = []string{"top", "file", "dir/a", "dir/sub/b", "large/c"}
	// laterFiles may be added. A directory that was missing or empty gets none, because it receives only what git
	// tracks.
	laterFiles = []string{"new", "dir/new", "dir/sub/new", "dir/more/new"}
)

type modelMount struct {
	source, target string
	readOnly       bool
}

type modelService struct {
	name     string
	replicas int
	mounts   []modelMount
	// version is in its environment, so that a deploy replaces its tasks.
	version int
}

// modelTask is a replica of a service.
type modelTask struct {
	*modelService
	slot int
}

// model is a generated project, and what Compose makes of it: mounts show parts of one file system.
type model struct {
	*rand.Rand
	services []*modelService
	// files has the value in each file, by its path in the checkout, or below a volume's name with "@".
	files map[string]int
	// written has the files that tasks have written or removed. They are not edited, because a swarm would keep the
	// task's version.
	written map[string]bool
}

func newModel(seed uint64) *model {
	m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), files: map[string]int{}, written: map[string]bool{}}
	for _, file := range firstFiles {
		m.files[file] = 0
	}
	for _, name := range []string{"a", "b"} {
		s := &modelService{name: name, replicas: 1 + m.IntN(2)}
		for _, i := range m.Perm(len(sources))[:2+m.IntN(4)] {
			canBeReadOnly := sources[i] != unnamedVolume && sources[i] != imageVolume
			readOnly := canBeReadOnly && m.IntN(3) == 0
			s.mounts = append(s.mounts, modelMount{sources[i], fmt.Sprint("/m", i), readOnly})
		}
		m.services = append(m.services, s)
	}
	return m
}

func pick[T any](m *model, all []T) T { return all[m.IntN(len(all))] }

// dockerfile returns the Dockerfile of the image with a volume.
func dockerfile() string {
	return fmt.Sprintf("FROM %s\nVOLUME /m%d\n", images.Shell, slices.Index(sources, imageVolume))
}

func (m *model) composeFile() string {
	text := "volumes: {" + namedVolume + ": }\nservices:\n"
	for _, s := range m.services {
		image := "image: " + images.Shell
		var volumes []string
		for _, mount := range s.mounts {
			switch {
			case mount.source == imageVolume:
				image = "build: image"
			case mount.source == unnamedVolume:
				volumes = append(volumes, mount.target)
			case mount.readOnly:
				volumes = append(volumes, mount.source+":"+mount.target+":ro")
			default:
				volumes = append(volumes, mount.source+":"+mount.target)
			}
		}
		text += fmt.Sprintf(`  %s:
    %s
    command: [tail, -f, /dev/null]
    stop_signal: SIGKILL
    restart: always
    environment: {VERSION: %d}
    deploy: {replicas: %d, update_config: {monitor: 1ms}}
    volumes: [%s]
`, s.name, image, s.version, s.replicas, strings.Join(volumes, ", "))
	}
	return text
}

func (m *model) tasks() (all []modelTask) {
	for _, s := range m.services {
		for slot := 1; slot <= s.replicas; slot++ {
			all = append(all, modelTask{s, slot})
		}
	}
	return all
}

// root returns the path in model.files that a task sees at a mount.
func (t modelTask) root(mount modelMount) string {
	switch mount.source {
	case namedVolume:
		return "@" + namedVolume
	case unnamedVolume, imageVolume:
		return fmt.Sprint("@", mount.source, t.name, t.slot)
	}
	return path.Clean(mount.source)
}

// view returns the files that a task sees at a mount: each key of model.files by its path in the container.
func (m *model) view(t modelTask, mount modelMount) map[string]string {
	seen := map[string]string{}
	root := t.root(mount)
	for file := range m.files {
		name, isBelow := strings.CutPrefix(file, root+"/")
		if file == root {
			seen[mount.target] = file
		} else if isBelow || (root == "." && !strings.HasPrefix(file, "@")) {
			seen[path.Join(mount.target, name)] = file
		}
	}
	return seen
}

// listing returns a script that prints all that a task sees, and its output.
func (m *model) listing(t modelTask) (script, want string) {
	var targets, lines []string
	for _, mount := range t.mounts {
		targets = append(targets, mount.target)
		for inContainer, file := range m.view(t, mount) {
			lines = append(lines, fmt.Sprintf("%s:value=%d\n", inContainer, m.files[file]))
		}
	}
	slices.Sort(lines)
	return "grep -rH ^value= " + strings.Join(targets, " ") + " | sort", strings.Join(lines, "")
}

// write has a task write or remove a file. It returns the script for that, and its output.
func (m *model) write(t modelTask, value int) (script, want string) {
	mount := pick(m, t.mounts)
	choices := m.view(t, mount)
	if mount.source != "./file" {
		// Only a mount of the file itself writes to it. If that is read-only, it has a copy.
		maps.DeleteFunc(choices, func(_, file string) bool { return file == "file" })
		choices[mount.target+"/upload"] = path.Join(t.root(mount), "upload")
	}
	inContainer := pick(m, slices.Sorted(maps.Keys(choices)))
	file := choices[inContainer]
	_, exists := m.files[file]
	removes := exists && file != "file" && m.IntN(4) == 0
	script = fmt.Sprintf("echo value=%d >%s", value, inContainer)
	if removes {
		script = "rm " + inContainer
	}
	script = fmt.Sprintf("(%s) 2>/dev/null || echo refused", script)
	if mount.readOnly {
		return script, "refused\n"
	}
	m.written[file] = true
	m.files[file] = value
	if removes {
		delete(m.files, file)
	}
	return script, ""
}

// edit changes, adds or removes a file of the checkout, and returns its name; "" if tasks have written all.
func (m *model) edit(value int) (file string) {
	choices := slices.DeleteFunc(slices.Concat(firstFiles, laterFiles), func(f string) bool { return m.written[f] })
	if len(choices) == 0 {
		return ""
	}
	file = pick(m, choices)
	_, exists := m.files[file]
	m.files[file] = value
	if exists && file != "file" && m.IntN(4) == 0 {
		delete(m.files, file)
	}
	return file
}

// content returns the content of a file in the checkout.
func (m *model) content(file string) []byte {
	text := fmt.Sprintf("value=%d\n", m.files[file])
	if path.Dir(file) == "large" {
		text += strings.Repeat(strings.Repeat(".", 1023)+"\n", 1100)
	}
	return []byte(text)
}
