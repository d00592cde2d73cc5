package compose

import "strings"

// safeDeploysKey is the top-level key for Stack.SafeDeploys.
const safeDeploysKey = "x-safe-deploys"

// safeDeploys returns the value of safeDeploysKey, or nil if the files have none.
func (l *load) safeDeploys() *bool {
	value, given := l.model[safeDeploysKey]
	if !given {
		return nil
	}
	switch v := value.(type) {
	case bool:
		return &v
	case string: // as every variable is
		if word := strings.ToLower(v); word == "true" || word == "false" {
			return new(word == "true")
		}
	}
	l.errorAt([]string{safeDeploysKey}, "%s: write true or false", safeDeploysKey)
	return nil
}
