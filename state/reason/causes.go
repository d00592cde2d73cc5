package reason

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

// causes are what kernels, engines, registries and commands say when they fail. They are searched for in the hidden
// part of a message, which a task may have written. So they must not match names, which could carry private text. The
// list has alternatives of a regular expression, separated by | or a line break.
const causes = `
exit code [0-9]{1,3}|the health check exited with -?[0-9]{1,3}|has not (finished|ended)
executable file not found|exec format error|no such file or directory|not a directory|is a directory|file exists
permission denied|operation not permitted|operation not supported|invalid argument|read-only file system
no space left on device|disk quota exceeded|input/output error|too many open files|cannot allocate memory
out of memory|device or resource busy|resource temporarily unavailable|address already in use
connection refused|connection reset|connection timed out|broken pipe|no route to host|network is unreachable
no such host|i/o timeout|timeout|context deadline exceeded|context canceled|use of closed network connection|EOF
certificate has expired|certificate signed by unknown authority|bad certificate|no leader
not found|manifest unknown|no matching manifest|access denied|unauthorized|authentication required|toomanyrequests
AccessDenied|NoSuchBucket|SignatureDoesNotMatch
bind source path does not exist|unable to find user|unknown log opt|sysctl|log option|SELinux
nil pointer dereference|index out of range|slice bounds out of range|(send on|close of) closed channel|nil map
concurrent map|all goroutines are asleep|stack overflow
`

// maxCauses limits the causes that are taken from the hidden part of a message.
const maxCauses = 3

// causePattern matches one of the causes anywhere. It is compiled at its first use.
var causePattern = sync.OnceValue(func() *regexp.Regexp {
	re := regexp.MustCompile(`\b(?:` + strings.ReplaceAll(strings.TrimSpace(causes), "\n", "|") + `)\b`)
	re.Longest()
	return re
})

// WithCauses returns start, which may be empty, followed by the causes that occur in rest, and Hidden.
func WithCauses(start, rest string) string {
	var found []string
	for _, cause := range causePattern().FindAllString(rest, -1) {
		if len(found) < maxCauses && !slices.Contains(found, cause) {
			found = append(found, cause)
		}
	}
	if start != "" {
		found = slices.Insert(found, 0, start)
	}
	return strings.TrimSpace(strings.Join(found, ": ") + " " + Hidden)
}
