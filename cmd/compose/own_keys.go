package compose

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/spelling"
)

// Compose accepts any key with "x-", anywhere. One of ours that is misplaced or misspelled would leave a service
// without its copies, site or limits, so it is refused. Anchors and the keys of other tools stay valid.

// extension is one of our keys.
type extension struct {
	name string
	// places are the paths of the mappings in which it has an effect, as placeOf returns them.
	places []string
	// advice says where it belongs.
	advice string
	// near matches misspellings besides those within a few letters. It may be nil.
	near *lazyregexp.Regexp
	// typos is how many letters a misspelling may differ in.
	typos int
	// isOurs reports whether a key that other tools use too is meant for us. If it is nil, the key is always ours.
	isOurs func(path []string, value *yaml.Node) bool
}

const (
	inService = "services.*"
	inJob     = "jobs.*"
	likeImage = "write it in a service, indented like image"
)

var extensions = []extension{
	{
		name: webKey, places: []string{inService, inJob}, advice: likeImage,
		near: lazyregexp.New(`^x-(web.?|we|wb|wbe|ewb|(web.?)?sites?)$`),
	},
	{
		name: copiesKey, places: []string{inService, inJob}, advice: likeImage, typos: 1,
		near: lazyregexp.New(`^x-(copys?|copeis|cpoies|coipes)$`),
	},
	{
		name: egressKey, places: []string{inService, inJob}, advice: likeImage, typos: 1,
		near: lazyregexp.New(`^x-(e+n?g+r*e*s+(es)?|ergess|egerss|egrses)$`),
	},
	{
		name: backupKey, places: []string{inService, inJob, inService + ".volumes", inJob + ".volumes"}, typos: 2,
		advice: "write it in a service, indented like image, or in a mount, beside source and target",
		isOurs: func(_ []string, value *yaml.Node) bool {
			return isBoolean(strings.ToLower(value.Value)) || isYesOrNo(value.Value)
		},
	},
	{
		name: mountKey, places: []string{inService + ".volumes", inJob + ".volumes"}, typos: 2,
		advice: "write it in a bind mount, beside source and target",
		isOurs: func(_ []string, value *yaml.Node) bool { return slices.Contains(mountModes, value.Value) },
	},
	{
		name: secretEnvKey, places: []string{inService + ".secrets", inJob + ".secrets"}, typos: 1,
		advice: "write it in a service's secrets, beside source", near: lazyregexp.New(`^x-(evn|environment)$`),
		isOurs: func(path []string, value *yaml.Node) bool {
			return slices.Contains(path, "secrets") && secretVariable.MatchString(value.Value)
		},
	},
	{
		name: jobDeploy, places: []string{inJob}, typos: 2, advice: "write it in the job, indented like image",
		isOurs: func(path []string, _ *yaml.Node) bool { return slices.Index(path, "jobs") == 0 },
	},
	{
		name: jobTimeout, places: []string{inJob}, typos: 2, advice: "write it in the job, indented like image",
		isOurs: func(path []string, _ *yaml.Node) bool { return slices.Index(path, "jobs") == 0 },
	},
	{
		name: certificateKey, places: []string{"secrets.*"}, typos: 2, near: lazyregexp.New(`^x-certs?$`),
		advice: "write it in a top-level secret, and give the service that secret",
		isOurs: func(_ []string, value *yaml.Node) bool { return value.Kind == yaml.ScalarNode },
	},
	{name: clusterSpec, places: []string{"volumes.*"}, typos: 2, advice: "write it in a top-level volume"},
	{name: safeDeploysKey, places: []string{""}, typos: 2, advice: "write it at the top level, for the whole stack"},
	{
		name: sleepKey, places: []string{""}, typos: 1, advice: "write it at the top level, for the whole stack",
		near: lazyregexp.New(`^x-(slepe|selep|sleep-?after|sleeping)$`),
	},
}

func isYesOrNo(word string) bool {
	return slices.Contains([]string{"yes", "no", "on", "off"}, strings.ToLower(word))
}

// namedByUsers are the keys of mappings whose own keys are names that users choose.
var namedByUsers = []string{
	"environment", "args", "depends_on", "extra_hosts", "sysctls", "driver_opts", "options", "additional_contexts",
}

// placeOf returns a path without the name of its service, volume or other object. Lists are no part of a path.
func placeOf(path []string) string {
	if len(path) < 2 {
		return strings.Join(path, ".")
	}
	return strings.Join(slices.Concat([]string{path[0], "*"}, path[2:]), ".")
}

// checkOwnKeys returns an error for each of our keys that has no effect as it is written.
func checkOwnKeys(f *sourceFile, doc *yaml.Node) (wrong []error) {
	var walk func(n *yaml.Node, path []string)
	check := func(line int, key string, value *yaml.Node, path []string) {
		mistake := ownKeyMistake(key, value, path)
		if mistake == "" {
			return
		}
		if len(path) > 1 {
			mistake = fmt.Sprintf("%s %s: %s", strings.TrimSuffix(path[0], "s"), path[1], mistake)
		}
		wrong = append(wrong, f.errorf(line, "%s", mistake))
	}

	walk = func(n *yaml.Node, path []string) {
		n = resolved(n)
		switch n.Kind {
		case yaml.ScalarNode:
			if key, value, has := strings.Cut(n.Value, "="); has && len(path) > 2 && path[len(path)-1] == "labels" {
				check(n.Line, key, &yaml.Node{Value: value}, path)
			}
		case yaml.SequenceNode:
			for _, item := range n.Content {
				walk(item, path)
			}
		case yaml.MappingNode:
			for i := 0; i+1 < len(n.Content); i += 2 {
				key, value := n.Content[i], n.Content[i+1]
				isExtension := strings.HasPrefix(strings.ToLower(key.Value), "x-") && !isUsersName(path, value)

				switch {
				case key.Value == "<<":
					walk(value, path)
				case isExtension && (key.Value != jobDeploy || placeOf(path) != inJob):
					check(key.Line, key.Value, resolved(value), path)
				default:
					walk(value, append(slices.Clone(path), key.Value))
				}
			}
		}
	}

	if top := root(doc); top != nil {
		walk(top, nil)
	}
	return wrong
}

// isUsersName reports whether the key of a value, in the mapping at a path, is a name that the user has chosen.
func isUsersName(path []string, value *yaml.Node) bool {
	isObject := resolved(value).Kind == yaml.MappingNode || resolved(value).ShortTag() == "!!null"
	if len(path) == 1 || (len(path) == 3 && path[2] == "networks") {
		return isObject
	}
	return len(path) > 2 && slices.Contains(namedByUsers, path[len(path)-1])
}

// ownKeyMistake returns what is wrong about a key in the mapping at a path, or "".
func ownKeyMistake(key string, value *yaml.Node, path []string) string {
	isTop := len(path) == 0
	if !strings.HasPrefix(strings.ToLower(key), "x-") || value.Tag == "!reset" || (isTop && hasAnchor(value)) {
		return ""
	}

	for _, own := range extensions {
		if own.isOurs != nil && !own.isOurs(path, value) {
			continue
		}
		isInPlace := slices.Contains(own.places, placeOf(path))

		switch {
		case key == own.name && isInPlace:
			return ""
		case key == own.name:
			return fmt.Sprintf("%s has no effect %s: %s", key, describePlace(path), own.advice)
		case !own.resembles(key):
		case isInPlace:
			return fmt.Sprintf("%s has no effect (did you mean %s?)", key, own.name)
		case isTop && value.Kind == yaml.MappingNode, slices.Contains(path, "labels"): // a template, another's label
		default:
			return fmt.Sprintf("%s has no effect (did you mean %s?): %s", key, own.name, own.advice)
		}
	}
	return ""
}

func (k extension) resembles(key string) bool {
	key = strings.ReplaceAll(strings.ToLower(key), "_", "-")
	return spelling.Distance(key, k.name) <= k.typos || (k.near != nil && k.near.MatchString(key))
}

func describePlace(path []string) string {
	switch len(path) {
	case 0:
		return "at the top of a file"
	case 2:
		return "in a " + strings.TrimSuffix(path[0], "s")
	}
	return "under " + path[len(path)-1]
}

func hasAnchor(n *yaml.Node) bool { return n.Anchor != "" || slices.ContainsFunc(n.Content, hasAnchor) }
