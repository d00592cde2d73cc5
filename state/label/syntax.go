package label

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Syntax checks one label. Its error begins with the key, so that callers can write "invalid label %w".
type Syntax func(key, value string) error

// Check returns the first error in the syntax of an object's labels. It skips those without a meaning on the object.
func (t Table) Check(on Objects, labels map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		r := t.Of(key)
		if !r.IsOn(on) {
			continue
		}
		if err := r.Syntax(key, labels[key]); err != nil {
			return err
		}
	}
	return nil
}

// Any is the Syntax of a label that is never refused. Its readers ignore what they do not understand.
func Any(_, _ string) error { return nil }

// Together is the Syntax of a label that a manager checks together with other labels, or with the rest of the spec.
func Together(_, _ string) error { return nil }

// Boolean is the Syntax of true and false.
func Boolean(key, value string) error { return OneOf("true", "false")(key, value) }

// OneOf returns the Syntax of a keyword.
func OneOf(words ...string) Syntax {
	return func(key, value string) error {
		if slices.Contains(words, value) {
			return nil
		}
		return fmt.Errorf(`%s=%q: must be "%s"`, key, value, strings.Join(words, `" or "`))
	}
}

// Must returns the Syntax of the values that are valid. rule continues the sentence "must", as in "be a number".
func Must(isValid func(value string) bool, rule string) Syntax {
	return func(key, value string) error {
		if isValid(value) {
			return nil
		}
		return fmt.Errorf("%s=%q: must %s", key, value, rule)
	}
}

// Parsed returns the Syntax of a parser whose errors quote the part of the value that is wrong.
func Parsed[T any](parse func(value string) (T, error)) Syntax {
	return func(key, value string) error {
		if _, err := parse(value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	}
}

// Read returns the Syntax of a function that finds the label among others, and whose errors begin with the key.
func Read[T any](read func(labels map[string]string) (T, error)) Syntax {
	return func(key, value string) error {
		_, err := read(map[string]string{key: value})
		return err
	}
}
