package portrange

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// A node's errors (state.Node.PortErrors) have keys such as "8080/tcp". Beyond maxListed of them, one entry for each
// protocol stands for the rest: "49280-65535/udp (12000)" says that 12,000 ports in this range have failed.
const (
	maxListed     = 128
	summaryFormat = "%d-%d/%s (%d)"
	// maxNamed is how many failures of a service on one node are described one by one.
	maxNamed = 2
)

// failure is an entry of a node's errors.
type failure struct {
	key                string
	protocol           swarm.PortConfigProtocol
	first, last, count int
	// cause is the error without the port's number.
	cause string
}

func parseFailure(key, text string) failure {
	f := failure{key: key, count: 1}
	if !strings.Contains(key, " ") {
		number, protocol, _ := strings.Cut(key, "/")
		f.first, _ = strconv.Atoi(number) // 0 is no published port
		f.last, f.protocol = f.first, swarm.PortConfigProtocol(protocol)
	} else if _, err := fmt.Sscanf(key, summaryFormat, &f.first, &f.last, &f.protocol, &f.count); err != nil {
		return failure{key: key, count: 1, cause: text}
	}
	f.cause = strings.TrimPrefix(text, fmt.Sprintf("port %d: ", f.first))
	return f
}

// parseFailures returns a node's errors, the lowest port first.
func parseFailures(errs map[string]string) []failure {
	all := make([]failure, 0, len(errs))
	for key, text := range errs {
		all = append(all, parseFailure(key, text))
	}
	slices.SortFunc(all, func(a, b failure) int {
		return cmp.Or(cmp.Compare(a.first, b.first), strings.Compare(a.key, b.key))
	})
	return all
}

// Bound returns the errors that a node reports for its ports: all of them if they are few. Otherwise it keeps the
// lowest ports of each cause, so that a flood of one error hides no other, and sums up the rest.
func Bound(errs map[string]string) map[string]string {
	if len(errs) <= maxListed {
		return errs
	}
	all := parseFailures(errs)
	rank := make(map[string]int, len(all))
	seen := map[string]int{}
	for _, f := range all {
		kind := string(f.protocol) + strings.ReplaceAll(f.cause, strconv.Itoa(f.first), "")
		rank[f.key] = seen[kind]
		seen[kind]++
	}
	slices.SortStableFunc(all, func(a, b failure) int { return cmp.Compare(rank[a.key], rank[b.key]) })
	out := map[string]string{}
	for _, f := range all[:maxListed] {
		out[f.key] = errs[f.key]
	}
	rest := map[swarm.PortConfigProtocol]failure{}
	for _, f := range all[maxListed:] {
		if sum, ok := rest[f.protocol]; ok { // the last cause is the most frequent one
			f.first, f.last, f.count = min(f.first, sum.first), max(f.last, sum.last), sum.count+1
		}
		rest[f.protocol] = f
	}
	for _, f := range rest {
		out[fmt.Sprintf(summaryFormat, f.first, f.last, f.protocol, f.count)] = f.cause
	}
	return out
}

// Count returns how many ports a node's errors stand for.
func Count(errs map[string]string) (ports int) {
	for key, text := range errs {
		ports += parseFailure(key, text).count
	}
	return ports
}

// has reports whether the index has a port that is known to have failed.
func (x Index) has(f failure) bool {
	_, hasFirst := x[indexKey{protocol: f.protocol, published: uint32(f.first)}]
	_, hasLast := x[indexKey{protocol: f.protocol, published: uint32(f.last)}]
	return f.first > 0 && (hasFirst || hasLast)
}

// Errors returns those of a node's errors that concern the index's ports.
func (x Index) Errors(errs map[string]string) map[string]string {
	own := maps.Clone(errs)
	maps.DeleteFunc(own, func(key, text string) bool { return !x.has(parseFailure(key, text)) })
	return own
}

// Unserved is a port that a node cannot open, or the first of several.
type Unserved struct {
	// Port is its name, such as "8080/tcp". Cause is the error, without the port's number.
	Port, Cause string
	// Number is the port's number, and Count how many ports the entry stands for.
	Number, Count int
}

// Subject begins a sentence about the ports: "port 8080/tcp is", or "port 50000/udp and 11 more are".
func (u Unserved) Subject() string {
	if u.Count == 1 {
		return "port " + u.Port + " is"
	}
	return fmt.Sprintf("port %s and %d more are", u.Port, u.Count-1)
}

// Describe returns an entry for each of a node's errors if they are few, and otherwise one for all. That one names the
// most frequent cause.
func Describe(errs map[string]string) []Unserved {
	var out []Unserved
	total, usual := 0, 0
	weight := map[string]int{} // by cause
	first := map[string]int{}  // in out, by cause
	for i, f := range parseFailures(errs) {
		port := fmt.Sprintf("%d/%s", f.first, f.protocol)
		out = append(out, Unserved{Port: port, Cause: f.cause, Number: f.first, Count: f.count})
		total += f.count
		if _, ok := first[f.cause]; !ok {
			first[f.cause] = i
		}
		weight[f.cause] += f.count
		if weight[f.cause] > weight[out[usual].Cause] {
			usual = first[f.cause]
		}
	}
	if len(out) <= maxNamed {
		return out
	}
	out[usual].Count = total
	return out[usual : usual+1]
}

// NewError returns an error of now about a port that has none in before, or "". Only errors that name a single port
// count, and a port within a summary of before is taken to have failed then.
func NewError(before, now map[string]string) string {
	old := parseFailures(before)
	for _, f := range parseFailures(now) {
		covers := func(o failure) bool { return o.protocol == f.protocol && o.first <= f.first && f.first <= o.last }
		if f.key == fmt.Sprintf("%d/%s", f.first, f.protocol) && !slices.ContainsFunc(old, covers) {
			return now[f.key]
		}
	}
	return ""
}
