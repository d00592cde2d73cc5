package engine

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/docker/go-connections/nat"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// importImage makes an image of an archive of files: `docker import`.
func (r imageRoutes) importImage(ctx context.Context, w http.ResponseWriter, req *http.Request) error {
	if from := req.Form.Get("fromSrc"); from != "-" {
		return errdefs.NotImplemented(fmt.Errorf(
			"the built-in container engine does not download %s: import a file", from))
	}
	var name reference.Named
	if repo := req.Form.Get("repo"); repo != "" {
		if tag := req.Form.Get("tag"); tag != "" {
			repo += ":" + tag
		}
		var err error
		if name, err = reference.ParseNormalizedNamed(repo); err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	var config dockerspec.DockerOCIImage
	platform, err := platformOf(req)
	if err != nil {
		return err
	}
	if platform != nil {
		config.Platform = *platform
	}
	if message := req.Form.Get("message"); message != "" {
		config.History = []ocispec.History{{Created: new(time.Now().UTC()), Comment: message, EmptyLayer: true}}
	}
	for _, change := range req.Form["changes"] {
		if err := applyChange(&config.Config, change); err != nil {
			return errdefs.InvalidParameter(err)
		}
	}
	progress, end := messages(w)
	i, err := r.images.Import(ctx, io.NopCloser(req.Body), name, config)
	if err == nil {
		progress(jsonmessage.JSONMessage{Status: i.ID.String()})
	}
	end(err)
	return nil
}

// applyChange applies an instruction of a Dockerfile to an image's configuration.
func applyChange(c *dockerspec.DockerOCIImageConfig, change string) error {
	what, rest, _ := strings.Cut(strings.TrimSpace(change), " ")
	rest = strings.TrimSpace(rest)
	if rest == "" {
		return fmt.Errorf("%q needs a value", change)
	}
	key, value, _ := strings.Cut(rest, "=")
	value = strings.Trim(value, `"`)
	switch strings.ToUpper(what) {
	case "CMD":
		c.Cmd = parseCommand(rest, nil, "/bin/sh", "-c")
	case "ENTRYPOINT":
		c.Entrypoint = parseCommand(rest, nil, "/bin/sh", "-c")
	case "HEALTHCHECK":
		var err error
		c.Healthcheck, err = parseHealthcheck(rest)
		return err
	case "EXPOSE":
		ports, _, err := nat.ParsePortSpecs(strings.Fields(rest))
		if c.ExposedPorts == nil {
			c.ExposedPorts = map[string]struct{}{}
		}
		for port := range ports {
			c.ExposedPorts[string(port)] = struct{}{}
		}
		return err
	case "ENV":
		c.Env = append(c.Env, key+"="+value)
	case "LABEL":
		if c.Labels == nil {
			c.Labels = map[string]string{}
		}
		c.Labels[key] = value
	case "USER":
		c.User = rest
	case "WORKDIR":
		c.WorkingDir = path.Join("/", c.WorkingDir, rest)
		if path.IsAbs(rest) {
			c.WorkingDir = path.Clean(rest)
		}
	case "STOPSIGNAL":
		c.StopSignal = rest
	case "VOLUME":
		if c.Volumes == nil {
			c.Volumes = map[string]struct{}{}
		}
		c.Volumes[rest] = struct{}{}
	default:
		return fmt.Errorf("%s is not a change that an import can make", what)
	}
	return nil
}

// parseCommand parses a Dockerfile command. A JSON list is appended to the prefix exec; any other text is appended to
// the prefix shell as one argument.
func parseCommand(text string, exec []string, shell ...string) []string {
	var args []string
	if json.Unmarshal([]byte(text), &args) == nil {
		return append(exec, args...)
	}
	return append(shell, text)
}

// parseHealthcheck reads "[--OPTION=VALUE…] CMD COMMAND" or "NONE".
func parseHealthcheck(text string) (*dockerspec.HealthcheckConfig, error) {
	var h dockerspec.HealthcheckConfig
	options := flag.NewFlagSet("HEALTHCHECK", flag.ContinueOnError)
	options.SetOutput(io.Discard)
	options.DurationVar(&h.Interval, "interval", 0, "")
	options.DurationVar(&h.Timeout, "timeout", 0, "")
	options.DurationVar(&h.StartPeriod, "start-period", 0, "")
	options.DurationVar(&h.StartInterval, "start-interval", 0, "")
	options.IntVar(&h.Retries, "retries", 0, "")
	for strings.HasPrefix(text, "--") {
		option, rest, _ := strings.Cut(text, " ")
		if err := options.Parse([]string{option}); err != nil {
			return nil, fmt.Errorf("HEALTHCHECK: %w", err)
		}
		text = strings.TrimSpace(rest)
	}
	kind, command, _ := strings.Cut(text, " ")
	switch strings.ToUpper(kind) {
	case "NONE":
		h.Test = []string{"NONE"}
		return &h, nil
	case "CMD":
		h.Test = parseCommand(strings.TrimSpace(command), []string{"CMD"}, "CMD-SHELL")
	}
	if len(h.Test) < 2 || h.Test[1] == "" {
		return nil, fmt.Errorf("HEALTHCHECK needs CMD and a command, or NONE, and has %q", text)
	}
	return &h, nil
}
