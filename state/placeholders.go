package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/template"
	tree "text/template/parse"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// maxExpanded limits the size of an expanded template.
const maxExpanded = 64 << 10

// TemplateDriver is the name of the only template driver of secrets and configs.
const TemplateDriver = "golang"

// Placeholders are the variables for templates of a service (host name, environment, mounts) and of its secrets and
// configs, as in Swarm.
type Placeholders struct {
	Service struct {
		ID, Name string
		Labels   map[string]string
	}
	Node struct {
		ID, Hostname string
		Platform     struct{ Architecture, OS string }
	}
	Task struct{ ID, Name, Slot string }
}

// NewPlaceholders returns the placeholders of a task that has a node. labels are its service's.
func NewPlaceholders(t *Task, labels map[string]string, hostname string, platform swarm.Platform) Placeholders {
	var p Placeholders
	p.Service.ID, p.Service.Name = t.ServiceID, t.ServiceName
	p.Service.Labels = labels
	p.Node.ID, p.Node.Hostname = t.NodeID, hostname
	p.Node.Platform.Architecture, p.Node.Platform.OS = platform.Architecture, platform.OS
	p.Task.ID, p.Task.Name = t.ID, t.Name()
	p.Task.Slot = strconv.Itoa(t.Slot)
	if t.Slot == 0 {
		p.Task.Slot = t.NodeID
	}
	return p
}

// Expand replaces the placeholders in a text. An unknown one is an error.
func (p Placeholders) Expand(text string) (string, error) {
	return execute(text, p, nil, maxExpanded)
}

// ExpandContainer replaces the placeholders in a container's spec: in its host name, the values of its environment, and
// its mounts. Shared parts of the spec are copied before they change.
func (p Placeholders) ExpandContainer(spec *swarm.ContainerSpec) (err error) {
	do := func(what, text string) string {
		if err != nil {
			return ""
		}
		var out string
		if out, err = p.Expand(text); err != nil {
			err = fmt.Errorf("template in %s: %w", what, err)
		}
		return out
	}
	spec.Hostname = do("hostname", spec.Hostname)
	spec.Env = slices.Clone(spec.Env)
	for i, e := range spec.Env {
		if name, value, ok := strings.Cut(e, "="); ok {
			spec.Env[i] = name + "=" + do("environment variable "+name, value)
		}
	}
	spec.Mounts = slices.Clone(spec.Mounts)
	for i := range spec.Mounts {
		m := &spec.Mounts[i]
		m.Source = do("mount source", m.Source)
		m.Target = do("mount target", m.Target)
		if m.VolumeOptions != nil {
			v := *m.VolumeOptions
			v.Labels = expandMap(v.Labels, "volume label", do)
			if v.DriverConfig != nil {
				v.DriverConfig = &mount.Driver{
					Name:    v.DriverConfig.Name,
					Options: expandMap(v.DriverConfig.Options, "volume option", do),
				}
			}
			m.VolumeOptions = &v
		}
	}
	return err
}

func expandMap(in map[string]string, what string, do func(what, text string) string) map[string]string {
	if in == nil {
		return nil
	}
	out := make(map[string]string, len(in))
	for k, v := range in {
		out[k] = do(what+" "+k, v)
	}
	return out
}

// Files are the additional values for templates of secrets and configs: the other files of the same task, by their
// targets, and its environment. An unknown environment variable is empty.
type Files struct {
	Secret, Config func(target string) (string, error)
	Env            func(name string) string
}

// ExpandContent replaces the placeholders in a secret or config. The result may have at most limit bytes.
func (p Placeholders) ExpandContent(text string, f Files, limit int) (string, error) {
	return execute(text, p, template.FuncMap{"secret": f.Secret, "config": f.Config, "env": f.Env}, limit)
}

// ExpandLogTag runs the template of the log option tag. It has Docker's functions that keep a text short.
func ExpandLogTag(text string, fields any) (string, error) {
	const maxTag = 4 << 10
	return execute(text, fields, template.FuncMap{
		"lower":    strings.ToLower,
		"upper":    strings.ToUpper,
		"truncate": func(s string, length int) string { return s[:max(0, min(length, len(s)))] },
	}, maxTag)
}

// CheckContent returns an error unless the text of a secret or config is a valid template.
func CheckContent(text string) error {
	none := func(string) (string, error) { return "", nil }
	_, err := parse(text, template.FuncMap{"secret": none, "config": none, "env": none}, &budget{})
	return err
}

// Every client that may create a service can write a template, and every manager and node runs it. So its loops, its
// calls and its intermediate text are limited.
const (
	maxSteps = 10_000
	// maxWork limits the text that a template may produce in variables and arguments, as a multiple of the limit of its
	// result.
	maxWork = 8
	stepFn  = "step"
)

// budget is what one run of a template has left.
type budget struct{ steps, bytes int }

func (b *budget) step() (string, error) {
	b.steps--
	if b.steps < 0 {
		return "", fmt.Errorf("it takes more than %d steps", maxSteps)
	}
	return "", nil
}

func (b *budget) charge(s string) (string, error) {
	b.bytes -= len(s)
	if b.bytes < 0 {
		return "", fmt.Errorf("its intermediate text is too long")
	}
	return s, nil
}

// execute runs a template. The result has at most limit bytes.
func execute(text string, data any, funcs template.FuncMap, limit int) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}
	t, err := parse(text, funcs, &budget{steps: maxSteps, bytes: maxWork * limit})
	if err != nil {
		return "", err
	}
	out := &limited{limit: limit}
	if err := t.Execute(out, data); err != nil {
		return "", err
	}
	return out.String(), nil
}

// parse reads a template. Its text functions, loops and calls are charged to b.
func parse(text string, funcs template.FuncMap, b *budget) (*template.Template, error) {
	paid := func(f func(...any) string) any {
		return func(args ...any) (string, error) { return b.charge(f(args...)) }
	}
	t, err := template.New("").Option("missingkey=error").Funcs(template.FuncMap{
		"join":  func(sep string, words ...string) (string, error) { return b.charge(strings.Join(words, sep)) },
		"print": paid(fmt.Sprint), "println": paid(fmt.Sprintln),
		"printf": func(format string, args ...any) (string, error) { return b.charge(fmt.Sprintf(format, args...)) },
		"html":   paid(template.HTMLEscaper), "js": paid(template.JSEscaper),
		"urlquery": paid(template.URLQueryEscaper),
		stepFn:     b.step,
	}).Funcs(funcs).Parse(text)
	if err != nil {
		return nil, err
	}
	for _, part := range t.Templates() {
		count(part.Root)
	}
	return t, nil
}

// count makes a list of nodes, and all loops in it, take a step at each execution.
func count(list *tree.ListNode) {
	if list == nil {
		return
	}
	for _, n := range list.Nodes {
		switch n := n.(type) {
		case *tree.IfNode:
			count(n.List)
			count(n.ElseList)
		case *tree.WithNode:
			count(n.List)
			count(n.ElseList)
		case *tree.RangeNode:
			count(n.List)
			count(n.ElseList)
		}
	}
	funcs := template.FuncMap{stepFn: (*budget)(nil).step}
	step := template.Must(template.New("").Funcs(funcs).Parse("{{" + stepFn + "}}"))
	list.Nodes = append([]tree.Node{step.Root.Nodes[0]}, list.Nodes...)
}

// limited is a writer that fails beyond a limit.
type limited struct {
	strings.Builder
	limit int
}

func (l *limited) Write(p []byte) (int, error) {
	if l.Len()+len(p) > l.limit {
		return 0, fmt.Errorf("the result is larger than %d bytes", l.limit)
	}
	return l.Builder.Write(p)
}
