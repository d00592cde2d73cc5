package reason

import (
	"errors"
	"fmt"
	"strings"
)

// messageError is an error whose text is a Message.
type messageError struct {
	message Message
	wrapped error
}

func (e *messageError) Error() string { return e.message.text }
func (e *messageError) Unwrap() error { return e.wrapped }

// Errorf is fmt.Errorf with the marks of Sprintf.
func Errorf(format string, args ...any) error {
	return &messageError{Sprintf(strings.ReplaceAll(format, "%w", "%v"), args...), fmt.Errorf(format, args...)}
}

// Err returns the message as an error. FromError reverses that.
func (m Message) Err() error { return &messageError{message: m} }

// FromError returns the message of an error, or no message for nil. A plain error is foreign as a whole. The marks
// survive only wrappers that begin with the text, so use Errorf to add words. The reason survives any wrapper.
func FromError(err error) Message {
	if err == nil {
		return Message{}
	}
	text := err.Error()
	inner, ok := errors.AsType[*messageError](err)
	if !ok {
		return Foreign(text)
	}
	rest, begins := strings.CutPrefix(text, inner.message.text)
	if !begins {
		return Foreign(text).With(inner.message.Reason)
	}
	if rest == "" {
		return inner.message
	}
	if detail, ok := strings.CutPrefix(rest, ": "); ok {
		return Join([]Message{inner.message, Foreign(detail)}, ": ")
	}
	return Join([]Message{inner.message, Private(rest)}, "")
}
