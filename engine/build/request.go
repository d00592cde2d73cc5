package build

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/meshswarm/meshswarm/engine/build/dockerfile"
	"github.com/meshswarm/meshswarm/engine/build/layer"
	"github.com/meshswarm/meshswarm/state/egress"
)

// partRecord is the PAX record of those entries in a request's archive that are not files of the context:
//
//	dockerfile    the Dockerfile; without it, the option dockerfile names a file of the context
//	secret        the value of the secret with the entry's name
//	context:NAME  a file of a named context
//	image:NAME    the name of the image that is a named context
const partRecord = "MESHSWARM.part"

// Limits of secrets: the size is that of BuildKit's.
const (
	maxSecret = 500 << 10
	maxParts  = 100
)

// request is what a client wants built.
type request struct {
	plan   dockerfile.Options
	limits Limits
	tags   []reference.Named
	logins map[string]registry.AuthConfig
	// stack is set for a deployer's build.
	stack string
	// cache names the cache of a deployer's build. By default that is its stack's own.
	cache string
	// publicOnly confines RUN and ADD to public addresses.
	publicOnly bool
	// machineHosts are the addresses of those extra hosts that may open the machine's ports.
	machineHosts []string
	// classic: the client expects the last lines of Docker's first builder. quiet: only the image's ID.
	classic, quiet bool
	noCache, pull  bool
	// epoch replaces the times in the image's configuration. It may be nil.
	epoch *time.Time
	// notes tell the user about options that change nothing.
	notes []string

	name     string // of the Dockerfile
	text     []byte
	secrets  map[string][]byte
	contexts map[string]*layer.Context // the main one has no name
}

// checkOptions refuses the options of a request that ask for something, and are not honoured.
func checkOptions(form url.Values) error {
	const honoured = "t dockerfile target buildargs labels nocache pull platform networkmode extrahosts shmsize " +
		"ulimits memory cachefrom stack cache approvedhosts q version buildid rm forcerm" // no container is ever left
	for _, key := range slices.Sorted(maps.Keys(form)) {
		switch value := form.Get(key); {
		case slices.Contains(strings.Fields(honoured), key), key == "memswap" && value == "-1":
		case key == "egress" && value == egress.Public:
		case slices.Contains([]string{"", "0", "false", "null", "[]", "default"}, value):
		case key == "session", key == "remote" && value == "client-session":
			return dockerfile.Unsupported("BuildKit's sessions", "use `meshswarm build`, or set DOCKER_BUILDKIT=0")
		case key == "remote":
			return dockerfile.Unsupported("remote contexts", "download or clone it, and build the directory")
		default:
			return dockerfile.Unsupported(fmt.Sprintf("the build option %q", key), "leave it out")
		}
	}
	if mode := form.Get("networkmode"); !slices.Contains([]string{"", "default", "bridge", "none"}, mode) {
		return dockerfile.Unsupported(fmt.Sprintf("builds in the network %q", mode), "use default or none")
	}
	if platform := form.Get("platform"); platform != "" {
		return dockerfile.CheckPlatform(platform, platforms.DefaultSpec())
	}
	return nil
}

// parseRequest reads the options of a request.
func parseRequest(r *http.Request) (*request, error) {
	if err := checkOptions(r.Form); err != nil {
		return nil, err
	}
	req := &request{
		plan: dockerfile.Options{
			Target: r.Form.Get("target"), Platform: platforms.Normalize(platforms.DefaultSpec()),
			Args: map[string]string{}, Contexts: map[string]string{},
		},
		limits:  Limits{NoNetwork: r.Form.Get("networkmode") == "none", ExtraHosts: r.Form["extrahosts"]},
		classic: r.Form.Get("version") != "2", quiet: httputils.BoolValue(r, "q"),
		noCache: httputils.BoolValue(r, "nocache"), pull: httputils.BoolValue(r, "pull"),
		name: r.Form.Get("dockerfile"), secrets: map[string][]byte{}, stack: r.Form.Get("stack"),
		publicOnly: r.Form.Get("egress") == egress.Public,
	}
	req.machineHosts = egress.HostAddresses(req.limits.ExtraHosts)
	if req.stack != "" {
		req.machineHosts = r.Form["approvedhosts"]
		req.cache = cmp.Or(r.Form.Get("cache"), req.stack)
	}
	var args map[string]*string // nil: the client has no value for it
	var cacheFrom []string
	for key, into := range map[string]any{
		"buildargs": &args, "labels": &req.plan.Labels, "cachefrom": &cacheFrom, "ulimits": &req.limits.Ulimits,
		"shmsize": &req.limits.ShmSize, "memory": &req.limits.Memory,
	} {
		if err := json.Unmarshal([]byte(cmp.Or(r.Form.Get(key), "null")), into); err != nil {
			return nil, fmt.Errorf("read the build option %s: %w", key, err)
		}
	}
	if req.limits.ShmSize < 0 || req.limits.Memory < 0 || slices.Contains(req.limits.Ulimits, nil) {
		return nil, errors.New("a limit of the build is negative or empty")
	}
	if len(cacheFrom) > 0 {
		req.notes = append(req.notes, "cache_from has no effect: only this node's cache is used")
	}
	for _, tag := range r.Form["t"] {
		ref, err := reference.ParseNormalizedNamed(tag)
		if _, pinned := ref.(reference.Digested); pinned {
			err = errors.New("it has a digest")
		}
		if err != nil {
			return nil, fmt.Errorf("%q cannot be the name of an image: %w", tag, err)
		}
		req.tags = append(req.tags, reference.TagNameOnly(ref))
	}
	if err := req.checkTags(); err != nil {
		return nil, err
	}
	logins := base64.NewDecoder(base64.URLEncoding, strings.NewReader(r.Header.Get("X-Registry-Config")))
	if err := json.NewDecoder(logins).Decode(&req.logins); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.New("the logins in X-Registry-Config are not JSON in base64")
	}
	return req, req.setArgs(args)
}

// setArgs takes the build arguments. Some are BuildKit's settings.
func (r *request) setArgs(args map[string]*string) error {
	for _, name := range slices.Sorted(maps.Keys(args)) {
		if args[name] == nil {
			continue
		}
		r.plan.Args[name] = *args[name]
		if strings.HasPrefix(name, "BUILDKIT_") && name != "BUILDKIT_SYNTAX" && name != "BUILDKIT_CACHE_MOUNT_NS" {
			r.notes = append(r.notes, "the build argument "+name+" has no effect")
		}
	}
	if epoch := r.plan.Args["SOURCE_DATE_EPOCH"]; epoch != "" {
		seconds, err := strconv.ParseUint(epoch, 10, 36)
		if err != nil {
			return fmt.Errorf("SOURCE_DATE_EPOCH must be seconds since 1970, not %q", epoch)
		}
		r.epoch = new(time.Unix(int64(seconds), 0).UTC())
	}
	return nil
}

// readBody reads the archive of a request to its end: only then does the server notice when the client goes.
func (r *request) readBody(ctx context.Context, body io.Reader, dir string) (err error) {
	if r.contexts, err = layer.ReadContexts(ctx, body, dir, r.part); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, body); err != nil {
		return err
	}
	for name := range r.contexts {
		if name != "" {
			r.plan.Contexts[name] = ""
		}
	}
	if r.text != nil {
		return nil
	}
	// Docker's clients send the Dockerfile and .dockerignore even if that excludes them.
	r.name = cmp.Or(r.name, "Dockerfile")
	if r.text, err = readFile(r.contexts[""], r.name); err != nil {
		return fmt.Errorf("read the Dockerfile in the context: %w", err)
	}
	ignore, err := readFile(r.contexts[""], ".dockerignore")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	patterns, patternsErr := ignorefile.ReadAll(strings.NewReader(string(ignore)))
	if err := cmp.Or(err, patternsErr, r.contexts[""].Ignore(patterns)); err != nil {
		return fmt.Errorf("read .dockerignore: %w", err)
	}
	return nil
}

// part routes an entry of the request's archive. It returns the name of the context that the entry belongs to, or
// consumes the entry (taken) if it is the Dockerfile, a secret or the name of an image.
func (r *request) part(h *tar.Header, content io.Reader) (context string, taken bool, err error) {
	kind, name, _ := strings.Cut(h.PAXRecords[partRecord], ":")
	switch {
	case kind == "", kind == "context" && name != "":
		return name, false, nil
	case len(r.secrets)+len(r.plan.Contexts) >= maxParts:
		err = fmt.Errorf("the build has more than %d secrets and images as contexts", maxParts)
	case kind == "dockerfile":
		r.name = h.Name
		r.text, err = readAll(content, dockerfile.MaxSize, "the Dockerfile")
	case kind == "secret":
		r.secrets[h.Name], err = readAll(content, maxSecret, "the secret "+h.Name)
	case kind == "image" && name != "" && h.Size > 0:
		var image []byte
		image, err = readAll(content, 1<<10, "the name of an image")
		r.plan.Contexts[name] = string(image)
	default:
		err = dockerfile.Unsupported(fmt.Sprintf("%q as a part of a build", kind), "upgrade the node")
	}
	return "", true, err
}

func readFile(files fs.FS, name string) ([]byte, error) {
	f, err := files.Open(path.Clean(strings.TrimLeft(name, "/")))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAll(f, dockerfile.MaxSize, name)
}

func readAll(r io.Reader, limit int, what string) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(data) > limit {
		return nil, fmt.Errorf("%s has more than %d KiB", what, limit>>10)
	}
	return data, err
}

// close frees the disk space of the request's contexts.
func (r *request) close() {
	if main := r.contexts[""]; main != nil {
		main.Close() // and the others with it
	}
}
