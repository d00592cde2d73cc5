package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/interpolation"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/google/shlex"
	"github.com/sirupsen/logrus"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/internal/inittask"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

const (
	stdin           = "-"
	projectVariable = "COMPOSE_PROJECT_NAME"
	profileVariable = "COMPOSE_PROFILES"
)

// Source says what to load.
type Source struct {
	// Files are merged in this order; "-" is Stdin. If there are none, the Compose file of the working directory is
	// loaded.
	Files []string
	Stdin io.Reader
	// Env are the process's variables, as os.Environ returns them. EnvFiles are read instead of the .env file beside
	// the first Compose file.
	Env, EnvFiles []string
	// Profiles are enabled in addition to those in COMPOSE_PROFILES.
	Profiles []string
	// Stack is the stack's name. If it is empty, the files have to give one (name:).
	Stack string
	// Raw leaves variables as they are written.
	Raw bool
	// Sealed is for a text that does not come from this machine. No .env file is read, and it is an error if the text
	// names a file (include, extends, env_file, file, …) or a relative directory.
	Sealed bool
	// Machine is the one that has the files.
	Machine Machine
	// Rules may be nil.
	Rules Rules
	// NameFromDir names a stack that has no other name after the directory of its files.
	NameFromDir bool
	// Recall, which may be nil, returns what a stack remembers of its last deploy. Those files are read if Files or
	// EnvFiles is empty.
	Recall func(stack string) state.StackInputs
	// Adapt, which may be nil, may change the services and secrets before they are validated.
	Adapt func(*Project)
}

// Load reads the files and translates them. An error lists all mistakes that it found, with file and line where
// possible.
func Load(ctx context.Context, from Source) (*Stack, error) {
	l, err := readFiles(from)
	if err != nil {
		return nil, err
	}
	if l.Stack == "" {
		if err := l.nameAfterDir(); err != nil {
			return nil, err
		}
	}
	if err := l.merge(ctx); err != nil {
		return nil, err
	}
	return l.translate()
}

// dirName returns the name for a stack after its directory, or "" if there is none.
func (l *load) dirName() string {
	name := nameOfDir(l.dir)
	if l.Sealed || l.Files[0] == stdin || CheckName(name) != nil {
		return ""
	}
	return name
}

func (l *load) nameAfterDir() error {
	const text = "the stack has no name: give one on the command line%s, or write `name: …` at the top of the file"

	name := l.dirName()
	switch {
	case l.Sealed:
		return errors.New("the stack has no name: type one, or write `name: …` at the top of the file")
	case name == "":
		return fmt.Errorf(text, "")
	case !l.NameFromDir:
		return fmt.Errorf(text, " (`meshswarm deploy "+name+"` names it after its directory)")
	}

	l.Stack, l.namedByDir = name, true
	return nil
}

// load is the state of one call of Load.
type load struct {
	Source
	fileSearch
	dir string // what relative paths start from
	env map[string]string
	// namedByDir is set if the stack is named after dir.
	namedByDir bool
	// notes are notes on values, such as ambiguous ones in env files.
	notes   []string
	sources *sourceFiles
	config  types.ConfigDetails
	// used is the size of what the variables have produced; tooLarge is the error once that exceeds the limit.
	used         size
	tooLarge     error
	unset        []string
	problems     []error
	problemPaths [][]string // the places of problems
	// lookedUp has the variables that the files have asked for, by name.
	lookedUp map[string]lookup
	// placeNotes are the notes on places in the files.
	placeNotes []note
	// unmet are those of them that may make a task fail.
	unmet []note
	// hosts are the extra_hosts of services that have them as a list, in its order.
	hosts map[string][]string
	binds []Bind
	// serviceEnvFiles are the paths in all env_file keys.
	serviceEnvFiles []string
	// keys caches keyFinder.
	keys *keyfile.Finder
	// envFileGaps has what the env files of each service lack.
	envFileGaps map[string]envFileGaps
	// sitePlaces has the places of each service's sites, in their order.
	sitePlaces map[string][]sitePlaces
	// interpolation has the options for compose-go's interpolation.
	interpolation *interpolation.Options

	model   map[string]any // the merged files
	project *types.Project
	stack   *Stack
	// sleep is the result of readSleep.
	sleep string
}

func newLoad(from Source, last state.StackInputs, texts map[string][]byte) *load {
	return &load{Source: from, fileSearch: fileSearch{
		last: last, texts: texts, envSources: &envSources{of: map[string]string{}}, asked: map[string]bool{},
	}}
}

// readFilesAs is one pass of readFiles, for a stack that remembers last.
func readFilesAs(from Source, last state.StackInputs, texts map[string][]byte) (*load, error) {
	inittask.Resume() // for the library that checks the schema

	l := newLoad(from, last, texts)
	if err := l.findFiles(); err != nil {
		return nil, err
	}

	if l.recalledFiles && !last.FilesFromEnv { // with flags, the working directory's .env would not have been read
		from.Files = l.Files
		l = newLoad(from, last, texts)
		l.recalledFiles = true
		if err := l.findFiles(); err != nil {
			return nil, err
		}
	}

	l.sources = &sourceFiles{lookup: l.lookup, sealed: l.Sealed, env: l.env, envSources: l.envSources}
	l.config = types.ConfigDetails{WorkingDir: l.dir, Environment: l.env}
	for _, name := range l.Files {
		if err := l.readFile(name); err != nil {
			return nil, err
		}
	}
	return l, l.chooseName()
}

// cgroupns matches a key that only `docker stack deploy` accepts, and ignores.
var cgroupns = lazyregexp.New(`(?m)^([ \t]+)cgroupns_mode([ \t]*:)`)

func (l *load) readFile(name string) error {
	path := name
	read := func() ([]byte, error) { return readAll(l.Stdin, "the standard input", maxFile) }
	if name != stdin {
		path = absolute(name)
		read = func() ([]byte, error) { return readLimited(path, maxFile) }
	}

	text, err := l.readOnce(path, read)
	if errors.Is(err, fs.ErrNotExist) {
		//lint:ignore ST1005 Compose is a name
		return fmt.Errorf("Compose file %s: there is no such file", name)
	}
	if err != nil {
		return err
	}
	if text, err = decoded(path, text); err != nil {
		return err
	}
	text = cgroupns.ReplaceAll(text, []byte("${1}x-cgroupns_mode${2}"))
	l.config.ConfigFiles = append(l.config.ConfigFiles, types.ConfigFile{Filename: path, Content: text})
	return l.sources.add(path, l.dir, text)
}

// nameInFiles is the stack's name in the files. The last one counts.
func (l *load) nameInFiles(lookup template.Mapping) string {
	for _, f := range slices.Backward(l.config.ConfigFiles) {
		for _, doc := range slices.Backward(l.sources.file(f.Filename).docs) {
			if name := scalar(child(root(doc), "name")); name != "" {
				if full, err := template.SubstituteWithOptions(name, lookup, template.WithoutLogging); err == nil {
					return full
				}
				return name
			}
		}
	}
	return ""
}

// quiet protects logrus's output, which is global.
var quiet sync.Mutex

// silence disables compose-go's log until the returned function is called.
func silence() func() {
	quiet.Lock()
	out := logrus.StandardLogger().Out
	logrus.SetOutput(io.Discard)
	return func() {
		logrus.SetOutput(out)
		quiet.Unlock()
	}
}

// merge has compose-go merge the files into one project.
func (l *load) merge(ctx context.Context) (err error) {
	// compose-go panics on some values that its schema should have refused.
	defer func() {
		if fault := recover(); fault != nil {
			err = fmt.Errorf("the files cannot be read: a value has an unexpected type (%v)", fault)
		}
	}()
	defer silence()()

	if err := cmp.Or(l.checkSections(), l.checkKeys()); err != nil {
		return err
	}
	options := []func(*loader.Options){func(o *loader.Options) {
		o.SetProjectName(cmp.Or(loader.NormalizeProjectName(l.Stack), "stack"), true)
		o.SkipNormalization = true
		o.SkipConsistencyCheck = true
		o.SkipDefaultValues = true
		o.SkipResolveEnvironment = true
		o.SkipResolveLabels = true
		o.SkipInterpolation = l.Raw
		l.interpolation = &interpolation.Options{
			Substitute: l.substitute, LookupValue: l.lookup, TypeCastMapping: o.Interpolate.TypeCastMapping,
		}
		o.Interpolate = l.interpolation
		o.Profiles = l.profiles()
		if l.Sealed {
			seal(o)
		}
	}}
	config, err := l.withCertificates()
	if err != nil {
		return err
	}
	model, err := loader.LoadModelWithContext(ctx, config, options...)
	if l.tooLarge != nil {
		return l.tooLarge
	}
	if ctx.Err() != nil { // the loader does not look, and takes seconds for large ranges of ports
		return context.Cause(ctx)
	}
	if err != nil {
		return l.explainErrors(err)
	}
	dropEmptyDrivers(model)
	if !l.Raw {
		jobsToServices(l, model)
		if len(l.problems) > 0 {
			return l.withUnset(errors.Join(l.problems...))
		}
	}
	if l.Sealed {
		if err := l.checkSealed(model); err != nil {
			return err
		}
	}
	useClusterVolumes(model)
	if l.Raw {
		l.model = model // values with variables in them do not fit into the types
		return nil
	}
	l.stack = &Stack{Name: l.Stack}
	for _, f := range l.sources.files {
		l.stack.Files = append(l.stack.Files, f.path)
	}
	l.prepare(model)
	l.model = clone(model).(map[string]any)
	if l.project, err = loader.ModelToProject(model, loader.ToOptions(&l.config, options), l.config); err != nil {
		return l.withUnset(l.withPlace(err))
	}
	l.resolveFiles()
	if len(l.problems) > 0 {
		return l.withUnset(errors.Join(l.problems...))
	}
	l.checkServiceKeys(l.model)
	return nil
}

func (l *load) profiles() []string {
	list := slices.Clone(l.Profiles)
	for name := range strings.SplitSeq(l.env[profileVariable], ",") {
		name = strings.TrimSpace(name)
		if name != "" {
			list = append(list, name)
		}
	}
	return list
}

// prepare saves what compose-go would lose in the conversion to its types.
func (l *load) prepare(model map[string]any) {
	services, _ := model["services"].(map[string]any)
	l.hosts, l.sitePlaces = map[string][]string{}, map[string][]sitePlaces{}
	for name, s := range services {
		service, _ := s.(map[string]any)
		if list, ok := service["extra_hosts"].([]any); ok {
			for _, h := range list {
				l.hosts[name] = append(l.hosts[name], fmt.Sprint(h))
			}
		}
		l.absoluteProfiles(service)
		l.prepareSites(name, service)
		l.prepareEgress(name, service)
		containers := []map[string]any{service}
		for key := range hookLabels {
			containers = append(containers, maplist(service[key])...)
		}
		for _, c := range containers {
			for _, key := range []string{"command", "entrypoint"} {
				if text, ok := c[key].(string); ok {
					c[key] = words(text)
				}
			}
		}
	}
}

func clone(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, one := range v {
			out[k] = clone(one)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, one := range v {
			out[i] = clone(one)
		}
		return out
	}
	return v
}

// words splits a command as the docker command does. compose-go's own function stops at the first ";" or "&".
func words(text string) any {
	split, err := shlex.Split(text)
	if err != nil {
		return text // compose-go reports the error
	}
	list := make([]any, len(split))
	for i, w := range split {
		list[i] = w
	}
	return list
}
