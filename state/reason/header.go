package reason

import "net/http"

// Header has the Table for the error in an HTTP response, whose body has only the text.
const Header = "X-Meshswarm-Reasons"

// SetHeader describes the error of a response. With no message, it says that the error is another program's.
func SetHeader(h http.Header, m Message) { h.Set(Header, string(TableOf(m))) }

// FromHeader returns the message for the text of a response's error. Without an entry, it is another program's.
func FromHeader(h http.Header, text string) Message {
	if m, ok := Table(h.Get(Header)).find(text); ok {
		return m
	}
	return Foreign(text)
}

// HTTPError is http.Error with a Header.
func HTTPError(w http.ResponseWriter, m Message, code int) {
	SetHeader(w.Header(), m)
	http.Error(w, m.text, code)
}
