package sitespec

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/net/idna"
)

// People write spaces after commas, and domains in their own script. The command converts both before it parses a site,
// so labels have only the strict form, which every release reads.

// Normalize returns a site as a user has typed it, without spaces around its commas, and with its domains in ASCII.
// It leaves what is invalid to ParseSite.
func Normalize(text string) string {
	typed := splitUnquoted(text, func(r rune) bool { return r == ',' })
	fields := []string{ASCIIDomain(strings.TrimSpace(typed[0]))}
	for _, field := range typed[1:] {
		// In "header=Cache-Control:max-age=60, public", the last word is not meant as an option.
		if !isUnquotedHeader(fields[len(fields)-1]) {
			field = strings.TrimSpace(field)
		}

		if name, value, hasValue := strings.Cut(field, "="); hasValue {
			field = name + "=" + NormalizeOption(name, value)
		}
		fields = append(fields, field)
	}
	return strings.Join(fields, ",")
}

func isUnquotedHeader(field string) bool {
	name, value, _ := strings.Cut(field, "=")
	return (name == "header" || name == "request-header") && !strings.HasPrefix(value, `"`)
}

// NormalizeOption returns the value of an option with its domain, if it has one, in ASCII.
func NormalizeOption(name, value string) string {
	scheme, rest, isURL := strings.Cut(value, "://")
	switch {
	case name == "redirect":
		return ASCIIDomain(value)
	case name == "auth-url" && isURL:
		return scheme + "://" + ASCIIDomain(rest)
	}
	return value
}

// ASCIIDomain converts the international domain or wildcard with which a text begins, as browsers do (UTS 46):
// "bücher.example/x" becomes "xn--bcher-kva.example/x". It returns any other text unchanged.
func ASCIIDomain(text string) string {
	end := strings.IndexAny(text+"/", "/:?")
	name := strings.TrimPrefix(text[:end], "*.")
	if !strings.ContainsFunc(name, func(r rune) bool { return r >= utf8.RuneSelf }) || !utf8.ValidString(name) {
		return text
	}

	converted, err := idna.Lookup.ToASCII(name)
	if err != nil {
		return text
	}
	if _, err := ParseHost(converted); err != nil {
		return text
	}
	return strings.Replace(text, name, converted, 1)
}
