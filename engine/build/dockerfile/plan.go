package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

// Options are what a plan depends on, beside the Dockerfile.
type Options struct {
	// Target is the name of the stage to build. Empty: the last one.
	Target       string
	Args, Labels map[string]string
	// Proxies are the node's proxy variables, by their upper-case names. Unlike Args, no ARG can read them.
	Proxies map[string]string
	// Platform is the machine's. Stages for another one are refused.
	Platform platforms.Platform
	// Contexts are the named contexts, which replace the stages and images with their names. The value is an image, or
	// empty for a context of files.
	Contexts map[string]string
	// Image returns the configuration of an image. It is called once for each name that the target needs.
	Image func(name string) (dockerspec.DockerOCIImage, error)
}

// Stage is a FROM with the instructions after it, or an image as it is.
type Stage struct {
	// Name is the name after AS, or stage-N.
	Name string
	// The stage begins with the files of Base, or with those of Image (a name that Options.Image got), or with none.
	Base  *Stage
	Image string
	Steps []Step
	// Config is the configuration after the last step, without history, layers and time.
	Config dockerspec.DockerOCIImage

	env  variables // ENV and ARG; the later one wins
	args []string  // the names that ARG has declared
}

// Step is one instruction. With neither Run nor Copy, it has only changed the configuration.
type Step struct {
	Line int
	// Text is the instruction as it was written. CreatedBy is its entry in the image's history, and may be empty.
	Text, CreatedBy string
	Run             *Run
	Copy            *Copy
}

// Error is a problem with a line of the Dockerfile.
type Error struct {
	Line int
	Err  error
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%d: %v", e.Line, e.Err) }

// Unwrap returns the problem.
func (e *Error) Unwrap() error { return e.Err }

// at gives an error a line, unless it has one. Nil stays nil.
func at(line int, err error) error {
	if _, has := errors.AsType[*Error](err); has || err == nil {
		return err
	}
	return &Error{Line: line, Err: err}
}

// Unsupported returns the error for something that builds do not have, with what to do instead.
func Unsupported(what, instead string) error {
	return fmt.Errorf("the built-in container engine does not support %s: %s", what, instead)
}

// CheckPlatform returns an error if a platform, such as linux/arm64, is not the machine's own.
func CheckPlatform(name string, own platforms.Platform) error {
	p, err := platforms.Parse(name)
	if err == nil && (p.OS != own.OS || p.Architecture != own.Architecture) {
		return Unsupported(fmt.Sprintf("builds for %s on a node with %s", name, platforms.Format(own)),
			"build on a node with that platform")
	}
	return err
}

// planner makes one plan.
type planner struct {
	Options
	*file
	lex      *shell.Lex
	global   variables
	expanded int // see charge
	planned  map[int]*Stage
	images   map[string]*Stage
	order    []*Stage
}

// Plan returns the stages that the target needs, each after those that it uses. The target is the last one. An error
// that has a line is an *Error.
func Plan(text []byte, o Options) ([]*Stage, error) {
	f, err := parse(text, o.Args["BUILDKIT_SYNTAX"])
	if err != nil {
		return nil, err
	}
	p := &planner{
		Options: o, file: f, lex: shell.NewLex(f.escape), planned: map[int]*Stage{}, images: map[string]*Stage{},
	}
	target := len(f.stages) - 1
	if o.Target != "" {
		target = f.find(o.Target, len(f.stages))
		if target < 0 {
			return nil, fmt.Errorf("the target stage %q is not in the Dockerfile", o.Target)
		}
	}
	if err := p.declareGlobals(cmp.Or(f.stages[target].Name, "default")); err != nil {
		return nil, err
	}
	s, err := p.stage(target)
	if err != nil {
		return nil, err
	}
	s.Config.Config.Labels = merged(s.Config.Config.Labels, o.Labels)
	return p.order, nil
}

// stage plans the stage with an index, once.
func (p *planner) stage(i int) (*Stage, error) {
	if s := p.planned[i]; s != nil {
		return s, nil
	}
	text := p.stages[i]
	line := text.Location[0].Start.Line
	s := &Stage{Name: cmp.Or(text.Name, fmt.Sprint("stage-", i))}
	var err error
	if _, replaced := p.context(text.Name); replaced {
		text.body = nil
		s.Base, err = p.outside(text.Name, line)
	} else {
		s.Base, err = p.base(i, line)
	}
	if err != nil {
		return nil, at(line, err)
	}
	triggers, err := parseTriggers(s.Base.Config.Config.OnBuild, line)
	if err != nil {
		return nil, err
	}
	s.env = slices.Clone(s.Base.env)
	s.args = slices.Clone(s.Base.args)
	s.Config = s.Base.Config
	s.Config.Config.OnBuild = nil
	w := &stagePlanner{planner: p, s: s, index: i}
	for _, in := range append(triggers, text.body...) {
		step := Step{Line: in.line, Text: in.text}
		err := w.plan(in.Command, &step)
		if err = cmp.Or(err, p.charge(len(step.CreatedBy))); err != nil {
			return nil, at(in.line, err)
		}
		s.Steps = append(s.Steps, step)
	}
	p.planned[i] = s
	p.order = append(p.order, s)
	return s, nil
}

// base returns what the FROM of a stage names.
func (p *planner) base(i, line int) (*Stage, error) {
	name, err := p.expand(p.lex, p.stages[i].BaseName, p.global)
	if err != nil {
		return nil, err
	}
	if name == "" {
		return nil, fmt.Errorf("the image of FROM %s is empty: declare its ARG before the first FROM, with a value",
			p.stages[i].BaseName)
	}
	if j := p.find(name, i); j >= 0 {
		return p.stage(j)
	}
	if platform := p.stages[i].Platform; platform != "" {
		if platform, err = p.expand(p.lex, platform, p.global); err != nil {
			return nil, err
		}
		if err := CheckPlatform(platform, p.Platform); err != nil {
			return nil, err
		}
	}
	return p.outside(name, line)
}

// context returns the key of the named context that replaces a name. alpine and alpine:latest are the same.
func (p *planner) context(name string) (key string, found bool) {
	if _, found := p.Contexts[name]; found {
		return name, true
	}
	if ref, err := reference.ParseNormalizedNamed(name); err == nil {
		key = strings.TrimSuffix(reference.FamiliarString(ref), ":latest")
		_, found = p.Contexts[key]
	}
	return key, found
}

// outside returns a stage for a name that is not one of the Dockerfile's: scratch, a named context, or an image. The
// line is that of the FROM, if there is one.
func (p *planner) outside(name string, line int) (*Stage, error) {
	if s := p.images[name]; s != nil {
		return s, nil
	}
	s := &Stage{Name: name}
	s.Config.Platform, s.Config.Config.WorkingDir = p.Platform, "/"
	key, named := p.context(name)
	switch {
	case named && p.Contexts[key] == "":
		s.Steps = []Step{{
			Line: line, Text: "COPY --from=" + key + " . /", CreatedBy: "COPY / / # buildkit",
			Copy: &Copy{From: Files{Context: key}, Sources: []string{"/"}, Dest: "/"},
		}}
	case named || name != "scratch":
		s.Image = cmp.Or(p.Contexts[key], name)
		image, err := p.Image(s.Image)
		if err != nil {
			return nil, err
		}
		s.Config = dockerspec.DockerOCIImage{Config: image.Config}
		s.Config.Platform, s.Config.Author = platforms.Normalize(image.Platform), image.Author
	}
	if _, has := variables(s.Config.Config.Env).Get("PATH"); !has {
		s.Config.Config.Env = variables(s.Config.Config.Env).with("PATH", defaultPath)
	}
	s.env = s.Config.Config.Env
	p.images[name] = s
	p.order = append(p.order, s)
	return s, nil
}

const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// stagePlanner plans the instructions of one stage.
type stagePlanner struct {
	*planner
	s      *Stage
	index  int
	hasCmd bool // the stage has its own CMD
}

// files returns what --from names: an earlier stage, by its name or number, a named context, or an image.
func (w *stagePlanner) files(from string) (f Files, err error) {
	if from == "" {
		return Files{}, nil
	}
	if strings.Contains(from, "$") {
		return f, errors.New("--from cannot have variables: add a stage with FROM $VARIABLE AS NAME, and use its name")
	}
	i, err := strconv.Atoi(from)
	numbered := err == nil
	if !numbered {
		i = w.find(from, len(w.stages))
	}
	key, named := w.context(from)
	switch {
	case named && w.Contexts[key] == "":
		return Files{Context: key}, nil
	case named, i < 0 && !numbered:
		f.Stage, err = w.outside(from, 0)
	case i < 0 || i >= w.index:
		err = fmt.Errorf("the stage %s must come before the stage that uses it", from)
	default:
		f.Stage, err = w.stage(i)
	}
	return f, err
}

// plan applies an instruction to the stage, and describes it in step.
func (w *stagePlanner) plan(command instructions.Command, step *Step) (err error) {
	if c, ok := command.(*instructions.ArgCommand); ok { // a default is only expanded if it is used
		step.CreatedBy, err = w.declare(c)
		return err
	}
	if err := w.expandCommand(command); err != nil {
		return err
	}
	switch c := command.(type) {
	case *instructions.RunCommand:
		return w.run(c, step)
	case *instructions.CopyCommand:
		return w.copy(c, step)
	case *instructions.AddCommand:
		return w.add(c, step)
	case *instructions.WorkdirCommand:
		w.workdir(c, step)
		return nil
	}
	step.CreatedBy, err = w.configure(command)
	return err
}

// merged returns a map with the entries of two. It changes neither: stages and images share theirs.
func merged[V any](old, added map[string]V) map[string]V {
	if len(added) == 0 {
		return old
	}
	all := map[string]V{}
	maps.Copy(all, old)
	maps.Copy(all, added)
	return all
}
