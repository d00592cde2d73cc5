package site

import (
	"encoding/hex"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The node routes by the exact path, but servers take many spellings for the same one. This file decides which requests
// are refused because a task might read their path as another site's.

// ambiguous reports whether the usual normalization would give the path p to another site than found, guarded or not.
// Any ".." counts, because servers disagree about which segment it removes: some end a segment at "%2F" and `\`, and
// some count the empty segment in "//".
func (rs *routes) ambiguous(host, p string, found *site) bool {
	if found.Path == "" && found.AuthURL == "" && len(rs.sitesOf(host)) == 1 {
		return false
	}
	p = strings.ReplaceAll(p, `\`, "/")
	climbs := strings.Contains(p, "/../") || strings.HasSuffix(p, "/..") || strings.Contains(p, "/..;")
	return climbs || rs.find(host, path.Clean(p)) != found
}

// guard is a site that refuses some requests.
type guard struct {
	site     *site
	segments []string // of its path, as readPath returns them
	path     string   // the segments, each after a slash
}

// guardsOf returns the guards among the sites of a host.
func guardsOf(sites []*site) (guards []guard) {
	for _, s := range sites {
		if s.checksClients() || s.MaxBody != 0 || s.Rate != "" {
			segments := readPath(s.Path).segments
			guards = append(guards, guard{s, segments, path.Join("/", path.Join(segments...))})
		}
	}
	return guards
}

// checksClients reports whether a site refuses requests for another reason than their size or their rate.
func (s *site) checksClients() bool {
	return s.guards != siteGuards{} || s.Status != 0
}

// stricterThan reports whether the guard may refuse a request that a site admits.
func (g guard) stricterThan(s *site) bool {
	hasOtherRate := g.site.Rate != "" && g.site != s.options.rateSite
	hasLowerMaxBody := g.site.MaxBody != 0 && (s.MaxBody == 0 || g.site.MaxBody < s.MaxBody)
	hasOtherChecks := g.site.Status != 0 || !s.guards.include(g.site.guards)
	return hasOtherChecks || hasOtherRate || hasLowerMaxBody
}

// pathHeaders replace the request's path in some frameworks, such as Zend and older versions of Symfony.
var pathHeaders = []string{"X-Original-Url", "X-Rewrite-Url"}

// usualEscapes are the characters of a site's path that ordinary clients may escape.
var usualEscapes = strings.NewReplacer("%40", "@", "%2B", "+", "%2b", "+", "%7E", "~", "%7e", "~")

// evadesGuard reports whether a task might take a request for this site as one for another site of the host that has a
// guard. escaped is the path as the task would get it. The other site's service does not matter: two services can run
// the same application, or one can pass requests on to the other.
func (s *site) evadesGuard(escaped string) bool {
	o := s.options
	if o.guards == nil {
		return false
	}
	if isPlain(escaped) { // as nearly all paths are, for which readPath would be a large part of a request's cost
		return slices.ContainsFunc(o.guards, func(g guard) bool {
			return len(g.segments) > o.depth && g.stricterThan(s) && hasFoldedPrefix(escaped, g.path)
		})
	}
	read := readPath(escaped)
	if read.climbs {
		return true
	}
	// A server that routes before it decodes takes neither /pub%2Fx nor /%70ub for a path below /pub.
	exact := hasPathPrefix(usualEscapes.Replace(escaped), s.Path)
	return slices.ContainsFunc(o.guards, func(g guard) bool {
		if !g.stricterThan(s) {
			return false
		}
		if len(g.segments) > o.depth {
			return read.mayBeginWith(g.segments)
		}
		return !exact && g.site != s && hasPathPrefix(s.Path, g.site.Path)
	})
}

// hasPathPrefix reports whether a path begins with the whole segments of a site's path.
func hasPathPrefix(p, prefix string) bool {
	rest, ok := strings.CutPrefix(p, prefix)
	return ok && (rest == "" || rest[0] == '/')
}

// hasFoldedPrefix is hasPathPrefix without regard to case, for a plain path.
func hasFoldedPrefix(p, prefix string) bool {
	n := len(prefix)
	return len(p) >= n && strings.EqualFold(p[:n], prefix) && (len(p) == n || p[n] == '/')
}

// isPlain reports whether readPath would change nothing of an escaped path but its case.
func isPlain(escaped string) bool {
	var last byte
	for _, c := range []byte(escaped) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
		case c == '/' && last != '/' && last != '.':
		default:
			return false
		}
		last = c
	}
	return last != '.' && strings.HasPrefix(escaped, "/")
}

// reading is a path as the most lenient server would understand it.
type reading struct {
	// segments are in lower case. None is empty, or consists of dots.
	segments []string
	// unsure is set if servers differ in which segments follow these. In /a;x%2Fb/c, the parameter ends before b for
	// those that decode first, and before c for the others.
	unsure bool
	// climbs is set if a segment may be "..".
	climbs bool
}

func (r reading) mayBeginWith(prefix []string) bool {
	if len(r.segments) < len(prefix) {
		return r.unsure && slices.Equal(r.segments, prefix[:len(r.segments)])
	}
	return slices.Equal(r.segments[:len(prefix)], prefix)
}

// nameEnds end the name of a segment: ";" begins the parameters of servlets, a proxy in the task that has decoded "?"
// or "#" may pass it on as syntax, and C ends a string at a zero.
const nameEnds = ";?#\x00"

// readPath applies all that servers are known to do to an escaped path. It takes linear time.
func readPath(escaped string) (r reading) {
	for written := range strings.SplitSeq(escaped, "/") {
		afterName := false
		for name := range strings.SplitSeq(fold(unescapeAll(written)), "/") {
			r.unsure = r.unsure || afterName
			if end := strings.IndexAny(name, nameEnds); end >= 0 {
				name, afterName = name[:end], true
			}
			name = strings.TrimSpace(name)
			r.climbs = r.climbs || name == ".."
			name = strings.TrimRightFunc(name, func(c rune) bool { return c == '.' || unicode.IsSpace(c) })
			if name != "" && !r.unsure {
				r.segments = append(r.segments, name)
			}
		}
	}
	return r
}

// unescapeAll decodes a text until no escape is left, as a chain of servers might. A stray "%" stays.
func unescapeAll(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	out := make([]byte, 0, len(text))
	for i := range len(text) {
		out = append(out, text[i])
		for len(out) >= 3 && out[len(out)-3] == '%' {
			var decoded [1]byte
			if _, err := hex.Decode(decoded[:], out[len(out)-2:]); err != nil {
				break
			}
			out = append(out[:len(out)-3], decoded[0])
		}
	}
	return string(out)
}

// ligatures are the letters whose capitals are several letters of ASCII.
var ligatures = strings.NewReplacer("ß", "ss", "ﬀ", "ff", "ﬁ", "fi", "ﬂ", "fl", "ﬃ", "ffi", "ﬄ", "ffl", "ﬅ", "st",
	"ﬆ", "st")

// fold normalizes text, so that every spelling that some server treats as equal to an ASCII text gives the same result.
// A site's path is always ASCII.
func fold(text string) string {
	return ligatures.Replace(strings.Map(foldRune, text))
}

// foldRune returns -1 for what some servers drop: invalid bytes, and control and invisible characters.
func foldRune(c rune) rune {
	if c >= '！' && c <= '～' { // the full-width forms of ASCII
		c += '!' - '！'
	}
	switch {
	case c == '\\':
		return '/'
	case c == 0: // one of nameEnds
		return c
	case c == utf8.RuneError || unicode.IsControl(c):
		return -1
	case c == '\u0307' || unicode.Is(unicode.Cf, c): // "İ" in lower case is "i" with this combining dot
		return -1
	}
	return unicode.ToLower(unicode.ToUpper(c)) // "ı" and "ſ" have capitals in ASCII
}
