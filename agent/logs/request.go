package logs

import (
	"bytes"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// The lengths at which the texts of a Request are cut, in bytes before escaping.
const (
	maxWord = 64
	maxHost = 253
	maxPath = 1024
)

// Request is a line of the kind Requests. Its time is when the response ended. It has neither a query nor headers.
// The line is searched as users see it, so it is plain text:
//
//	STATUS METHOD HOST/PATH dur=DURATION [task=ID] [reason=REASON] [port=PORT] [client=ADDRESS bytes=NUMBER]
//
// Whatever a client has sent is written in printable ASCII without spaces, and with %XX for all other bytes.
type Request struct {
	Status             int
	Method, Host, Path string
	Duration           time.Duration
	// Task is the ID of the task that was tried last.
	Task string
	// Reason says why a status is 500 or more, or why the node has sent 403.
	// docs/reference/sites.md lists the values.
	Reason string
	// Port is the one on which the task has refused the connection.
	Port uint16
	// Client and Bytes, the size of the response's body, are recorded only for a site with the option log.
	Client string
	Bytes  int64
}

// Failed reports whether the status is 500 or more.
func (r *Request) Failed() bool { return r.Status >= http.StatusInternalServerError }

// AppendLine appends the request's line, without a newline.
func (r *Request) AppendLine(b []byte) []byte {
	b = strconv.AppendInt(b, int64(r.Status), 10)
	b = appendEscaped(append(b, ' '), r.Method, maxWord, ' ')
	b = appendEscaped(append(b, ' '), r.Host, maxHost, '/')
	b = appendEscaped(append(b, '/'), strings.TrimPrefix(r.Path, "/"), maxPath, ' ')
	precision := time.Millisecond
	if r.Duration < 10*time.Millisecond {
		precision = time.Millisecond / 10
	}
	b = append(b, " dur="...)
	b = strconv.AppendFloat(b, float64(r.Duration.Round(precision))/float64(time.Millisecond), 'f', -1, 64)
	b = append(b, "ms"...)
	if r.Task != "" {
		b = appendEscaped(append(b, " task="...), r.Task, maxWord, ' ')
	}
	if r.Reason != "" {
		b = appendEscaped(append(b, " reason="...), r.Reason, maxWord, ' ')
	}
	if r.Port != 0 {
		b = strconv.AppendUint(append(b, " port="...), uint64(r.Port), 10)
	}
	if r.Client != "" {
		b = appendEscaped(append(b, " client="...), r.Client, maxWord, ' ')
		b = strconv.AppendInt(append(b, " bytes="...), r.Bytes, 10)
	}
	return b
}

// appendEscaped appends at most limit bytes of a text. It escapes the separator that follows the text, too.
func appendEscaped(b []byte, text string, limit int, separator byte) []byte {
	const hex = "0123456789ABCDEF"
	for i := range min(len(text), limit) {
		if c := text[i]; c <= ' ' || c > '~' || c == separator {
			b = append(b, '%', hex[c>>4], hex[c&15])
		} else {
			b = append(b, c)
		}
	}
	return b
}

var errRequest = errors.New("damaged record of a request")

// ParseRequest reads a line of AppendLine. The texts stay escaped, and keys of later versions are skipped.
func ParseRequest(line []byte) (r Request, err error) {
	words := strings.Split(string(line), " ")
	if len(words) < 3 {
		return r, errRequest
	}
	host, path, _ := strings.Cut(words[2], "/")
	r.Method, r.Host, r.Path = words[1], host, "/"+path
	r.Status, err = strconv.Atoi(words[0])
	for _, word := range words[3:] {
		if err != nil {
			break
		}
		switch key, value, _ := strings.Cut(word, "="); key {
		case "dur":
			r.Duration, err = time.ParseDuration(value)
		case "task":
			r.Task = value
		case "reason":
			r.Reason = value
		case "port":
			var port uint64
			port, err = strconv.ParseUint(value, 10, 16)
			r.Port = uint16(port)
		case "client":
			r.Client = value
		case "bytes":
			r.Bytes, err = strconv.ParseInt(value, 10, 64)
		}
	}
	if err != nil {
		return Request{}, errRequest
	}
	return r, nil
}

var statusPattern = lazyregexp.New(`^[1-9](xx|[0-9]x|[0-9][0-9])$`)

// CheckStatus checks a value of Query.Status.
func CheckStatus(pattern string) error {
	if pattern != "" && !statusPattern.MatchString(pattern) {
		return errors.New("write a status such as 502, or a class such as 5xx")
	}
	return nil
}

// mayHaveStatus reports whether a source can have requests with the query's status.
func (q *Query) mayHaveStatus(s *Source) bool {
	return q.Status == "" || s.Failed == (q.Status[0] >= '5')
}

// WantsStatus reports whether a line has the query's status. A gap matches any status.
func (q *Query) WantsStatus(l Line) bool {
	return q.Status == "" || l.Stream == Gap || bytes.HasPrefix(l.Text, []byte(strings.TrimRight(q.Status, "x")))
}
