package dockerfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// MaxSize is the size of the largest Dockerfile, in bytes.
const MaxSize = 1 << 20

// maxInstructions bounds the memory of a plan, in which each step has all variables before it.
const maxInstructions = 2000

// file is a parsed Dockerfile.
type file struct {
	escape rune
	args   []instruction // before the first FROM
	stages []stageText
}

type stageText struct {
	*instructions.Stage
	body []instruction
}

type instruction struct {
	instructions.Command
	line int
	text string
}

// find returns the index of the last stage with a name among the first n, or -1.
func (f *file) find(name string, n int) int {
	for i, s := range slices.Backward(f.stages[:n]) {
		if strings.EqualFold(s.Name, name) {
			return i
		}
	}
	return -1
}

// parse reads a Dockerfile. syntax replaces its directive of that name.
func parse(text []byte, syntax string) (*file, error) {
	if len(text) > MaxSize {
		return nil, fmt.Errorf("the Dockerfile has more than %d bytes", MaxSize)
	}
	directive, _, _, _ := parser.DetectSyntax(text)
	syntax = cmp.Or(syntax, directive)
	if syntax != "" && !isDockerfile(syntax) {
		return nil, at(1, Unsupported("the front end "+syntax, "use docker/dockerfile:1"))
	}
	tree, err := parser.Parse(bytes.NewReader(text))
	if where, ok := errors.AsType[*parser.LocationError](err); ok {
		return nil, at(max(1, where.Locations[0][0].Start.Line), err)
	} else if err != nil {
		return nil, err
	}
	if len(tree.AST.Children) > maxInstructions {
		return nil, fmt.Errorf("the Dockerfile has more than %d instructions", maxInstructions)
	}
	f := &file{escape: tree.EscapeToken}
	for _, node := range tree.AST.Children {
		parsed, err := parseNode(node)
		if err != nil {
			return nil, at(node.StartLine, err)
		}
		command, _ := parsed.(instructions.Command)
		in := instruction{command, node.StartLine, oneLine(node.Original)}
		if stage, ok := parsed.(*instructions.Stage); ok {
			f.stages = append(f.stages, stageText{Stage: stage})
		} else if last := len(f.stages) - 1; last >= 0 {
			f.stages[last].body = append(f.stages[last].body, in)
		} else if _, ok := parsed.(*instructions.ArgCommand); ok {
			f.args = append(f.args, in)
		} else {
			return nil, at(node.StartLine, errors.New("only ARG can come before the first FROM"))
		}
	}
	if len(f.stages) == 0 {
		return nil, errors.New("the Dockerfile has no FROM")
	}
	return f, nil
}

// Notes returns messages about directives of a Dockerfile that are ignored, which does not change the image.
func Notes(text []byte) []string {
	if check, _, _, _ := parser.ParseDirective("check", text); strings.Contains(check, "error=true") {
		return []string{"check=error=true has no effect: build checks are not run"}
	}
	return nil
}

// isDockerfile reports whether an image is a version of Docker's own front end, in any registry.
func isDockerfile(image string) bool {
	ref, err := reference.ParseNormalizedNamed(image)
	return err == nil && strings.HasSuffix(strings.TrimSuffix(ref.Name(), "-upstream"), "/docker/dockerfile")
}

// parseNode parses an instruction, with the flags that BuildKit's parser only knows with build tags.
func parseNode(node *parser.Node) (any, error) {
	take := func(instruction string, flags ...string) bool {
		n := len(node.Flags)
		node.Flags = slices.DeleteFunc(node.Flags, func(flag string) bool {
			return strings.EqualFold(node.Value, instruction) && slices.Contains(flags, flag)
		})
		return len(node.Flags) < n
	}
	take("run", "--security=sandbox")
	take("copy", "--parents=false")
	insecure := take("run", "--security=insecure")
	parents := take("copy", "--parents", "--parents=true")
	parsed, err := instructions.ParseInstruction(node)
	switch c := parsed.(type) {
	case *instructions.CopyCommand:
		if parents && err == nil {
			c.Parents = true
		}
	case *instructions.RunCommand:
		if insecure && err == nil {
			c.FlagsUsed = append(c.FlagsUsed, "security")
		}
	}
	return parsed, err
}

// parseTriggers parses what ONBUILD has left in an image, for the FROM in a line.
func parseTriggers(triggers []string, line int) ([]instruction, error) {
	if len(triggers) > maxInstructions {
		return nil, at(line, fmt.Errorf("the base image has more than %d ONBUILD instructions", maxInstructions))
	}
	var list []instruction
	for _, trigger := range triggers {
		var parsed any
		tree, err := parser.Parse(strings.NewReader(trigger))
		if err == nil && len(tree.AST.Children) == 1 {
			parsed, err = parseNode(tree.AST.Children[0])
		}
		command, ok := parsed.(instructions.Command)
		if err != nil || !ok {
			return nil, at(line, fmt.Errorf("the base image's ONBUILD %.200q: %w", trigger,
				cmp.Or(err, errors.New("it is not one instruction of a stage"))))
		}
		list = append(list, instruction{command, line, "ONBUILD " + oneLine(trigger)})
	}
	return list, nil
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }
