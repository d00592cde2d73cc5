package dockerfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// ImportConfig returns the configuration of an imported image, which has only what these instructions set.
func ImportConfig(changes []string) (dockerspec.DockerOCIImageConfig, error) {
	w := &stagePlanner{planner: &planner{lex: shell.NewLex(parser.DefaultEscapeToken)}, s: new(Stage)}
	for _, change := range changes {
		if err := w.change(change); err != nil {
			return dockerspec.DockerOCIImageConfig{}, fmt.Errorf("the change %.200q: %w", change, err)
		}
	}
	config := w.s.Config.Config
	//lint:ignore SA1019 BuildKit sets it, and an import does not
	config.ArgsEscaped = false
	return config, nil
}

// oneAssignment matches an ENV or LABEL whose value may have spaces without quotes. A Dockerfile has no such form, but
// `import --change` accepts it.
var oneAssignment = lazyregexp.New(`(?i)^(\s*(?:ENV|LABEL)\s+[^\s=]+=)([^'\n]*)$`)

// change applies the instructions of one change.
func (w *stagePlanner) change(text string) error {
	if len(strings.Fields(text)) < 2 {
		return errors.New("it needs an instruction and a value")
	}
	tree, err := parser.Parse(strings.NewReader(text))
	if m := oneAssignment.FindStringSubmatch(text); err != nil && m != nil {
		tree, err = parser.Parse(strings.NewReader(m[1] + "'" + m[2] + "'"))
	}
	if err != nil {
		return err
	}
	allowed := []string{
		"CMD", "ENTRYPOINT", "ENV", "EXPOSE", "HEALTHCHECK", "LABEL", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR",
	}
	for _, node := range tree.AST.Children {
		if !slices.Contains(allowed, strings.ToUpper(node.Value)) {
			return fmt.Errorf("an import can only apply %s", strings.Join(allowed, ", "))
		}
		command, err := instructions.ParseCommand(node)
		if err != nil {
			return err
		}
		if err := w.plan(command, new(Step)); err != nil {
			return err
		}
	}
	return nil
}
