package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// Files names where a step reads its sources: in Stage, or if that is nil, in the named Context. The main context's
// name is empty.
type Files struct {
	Stage   *Stage
	Context string
}

// Copy is a COPY or an ADD. Without sources it is a WORKDIR, which makes the directory Dest.
type Copy struct {
	From Files
	// Sources are paths in From, which may have wildcards unless they are Literal. Those of ADD may be URLs.
	Sources  []string
	Literal  bool
	Heredocs []instructions.SourceContent
	// Dest is absolute. It ends in a slash if it must be a directory.
	Dest                   string
	Chown, Chmod, Checksum string
	Exclude                []string
	Add, Link, Parents     bool
	// Unpack says whether archives are unpacked. If it is nil, ADD unpacks those from the context, but not downloads.
	Unpack *bool
}

// Run is a RUN.
type Run struct {
	Args, Env []string
	// Proxies are more variables, which are neither in the history nor a reason to run the command again.
	Proxies []string
	// Script is the content of the file Args[0], if that is a heredoc.
	Script    string
	User, Dir string
	Mounts    []Mount
	NoNetwork bool
}

// Mount is a mount of RUN, with its defaults: Target and Source are absolute, caches and secrets have a CacheID, a UID,
// a GID and a Mode. A secret that is only a variable has no Target.
type Mount struct {
	instructions.Mount
	// Content selects the Source of a bind mount, or of a cache that begins with files. Otherwise it is nil.
	Content *Copy
}

// absolute returns a path of the stage, which may be relative to its working directory.
func (w *stagePlanner) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", w.s.Config.Config.WorkingDir, name)
}

func (w *stagePlanner) workdir(c *instructions.WorkdirCommand, step *Step) {
	config := &w.s.Config.Config
	dir := w.absolute(c.Path)
	config.WorkingDir = dir
	if path.IsAbs(c.Path) {
		config.WorkingDir = c.Path // with its last slash
	}
	step.CreatedBy = "WORKDIR " + config.WorkingDir
	if dir != "/" {
		step.Copy = &Copy{Dest: dir, Chown: config.User}
	}
}

func (w *stagePlanner) copy(c *instructions.CopyCommand, step *Step) error {
	from, err := w.files(c.From)
	step.Copy = &Copy{
		From: from, Chown: c.Chown, Chmod: c.Chmod, Exclude: c.ExcludePatterns, Link: c.Link, Parents: c.Parents,
	}
	w.transfer("COPY", c.SourcesAndDest, step)
	return err
}

func (w *stagePlanner) add(c *instructions.AddCommand, step *Step) error {
	step.Copy = &Copy{
		Add: true, Chown: c.Chown, Chmod: c.Chmod, Exclude: c.ExcludePatterns, Link: c.Link, Checksum: c.Checksum,
		Unpack: c.Unpack,
	}
	w.transfer("ADD", c.SourcesAndDest, step)
	if c.Checksum != "" && (len(c.SourcePaths) != 1 || len(c.SourceContents) > 0) {
		return errors.New("--checksum needs exactly one source")
	}
	return nil
}

// transfer fills in what COPY and ADD have in common.
func (w *stagePlanner) transfer(history string, paths instructions.SourcesAndDest, step *Step) {
	c := step.Copy
	c.Sources = paths.SourcePaths
	c.Heredocs = paths.SourceContents
	c.Dest = w.absolute(paths.DestPath)
	if _, last := path.Split(paths.DestPath); (last == "" || last == ".") && c.Dest != "/" {
		c.Dest += "/"
	}
	if c.Parents {
		history += " --parents"
	}
	if c.Chown != "" {
		history += " --chown=" + c.Chown
	}
	if c.Chmod != "" {
		history += " --chmod=" + c.Chmod
	}
	words := append([]string{history}, c.Sources...)
	for _, h := range c.Heredocs {
		words = append(words, "<<"+h.Path)
	}
	step.CreatedBy = strings.Join(append(words, paths.DestPath, "# buildkit"), " ")
}

func (w *stagePlanner) run(c *instructions.RunCommand, step *Step) error {
	const useDocker = "build on a node with Docker"
	switch network := instructions.GetNetwork(c); {
	case network == instructions.NetworkHost:
		return Unsupported("RUN --network=host", "leave it out, the default network reaches the outside")
	case slices.Contains(c.FlagsUsed, "security"):
		return Unsupported("RUN --security=insecure", useDocker)
	case slices.Contains(c.FlagsUsed, "device"):
		return Unsupported("RUN --device", useDocker)
	}
	r := &Run{
		Env: w.s.env, Proxies: w.proxies(), User: w.s.Config.Config.User, Dir: w.absolute("."),
		NoNetwork: instructions.GetNetwork(c) == instructions.NetworkNone,
	}
	r.Args, r.Script = w.script(c.ShellDependantCmdLine)
	if len(r.Args) == 0 {
		return errors.New("RUN has no command")
	}
	if len(c.Files) > 0 {
		step.Text += fmt.Sprintf(" (%.60s)", oneLine(c.Files[0].Data))
	}
	for _, written := range instructions.GetMounts(c) {
		if written.Type == instructions.MountTypeSSH && !written.Required {
			continue // as in BuildKit, when the client offers no agent
		}
		m, err := w.mount(*written)
		if err != nil {
			return err
		}
		r.Mounts = append(r.Mounts, m)
	}
	words := []string{"RUN"}
	if len(w.s.args) > 0 {
		words = append(words, fmt.Sprint("|", len(w.s.args)))
	}
	for _, name := range w.s.args {
		value, _ := w.s.env.Get(name)
		words = append(words, name+"="+value)
	}
	step.Run = r
	step.CreatedBy = strings.Join(append(words, r.Args...), " ") + " # buildkit"
	return w.charge(len(r.Env) * stringSize) // the step keeps the list
}

// script returns the arguments of a RUN. A heredoc on its own is the shell's command, or a file to run if it begins
// with #!. Heredocs within a command are left to the shell.
func (w *stagePlanner) script(c instructions.ShellDependantCmdLine) (args []string, file string) {
	if len(c.Files) == 0 {
		return w.command(c), ""
	}
	line, first := strings.Join(c.CmdLine, " "), c.Files[0]
	if parser.MustParseHeredoc(line) == nil {
		for _, f := range c.Files {
			line += "\n" + f.Data + f.Name
		}
	} else {
		line = first.Data
		if first.Chomp {
			line = parser.ChompHeredocContent(line)
		}
		if strings.HasPrefix(first.Data, "#!") {
			return []string{path.Join("/dev/pipes", path.Base("/"+first.Name))}, line
		}
	}
	c.CmdLine = []string{line}
	return w.command(c), ""
}

func (w *stagePlanner) mount(written instructions.Mount) (Mount, error) {
	m, mode := Mount{Mount: written}, uint64(0o755)
	switch m.Type {
	case instructions.MountTypeSSH:
		return m, Unsupported("RUN --mount=type=ssh,required", "pass a key with --mount=type=secret")
	case instructions.MountTypeSecret:
		m.CacheID, mode = cmp.Or(m.CacheID, m.Source, path.Base(m.Target)), 0o400
		if m.Target == "" && m.Env == nil {
			m.Target = "/run/secrets/" + path.Base(m.CacheID)
		}
	case instructions.MountTypeCache:
		m.CacheID = path.Join(w.Args["BUILDKIT_CACHE_MOUNT_NS"], cmp.Or(m.CacheID, path.Clean(m.Target)))
	}
	m.UID = cmp.Or(m.UID, new(uint64))
	m.GID = cmp.Or(m.GID, new(uint64))
	m.Mode = cmp.Or(m.Mode, &mode)
	if m.Target != "" || m.Type != instructions.MountTypeSecret {
		m.Target = w.absolute(m.Target)
		if m.Target == "/" {
			return m, errors.New("a mount needs a target other than /")
		}
	}
	seededCache := m.Type == instructions.MountTypeCache && m.From != ""
	if m.Type == instructions.MountTypeBind || seededCache {
		from, err := w.files(m.From)
		m.Source = path.Join("/", m.Source)
		m.Content = &Copy{From: from, Sources: []string{m.Source}, Literal: true}
		return m, err
	}
	return m, nil
}
