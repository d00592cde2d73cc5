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

// FromError returns the message of an error, or no message for nil. The marks survive only wrappers that keep the text,
// so use Errorf to add words. The reason survives any wrapper.
func FromError(err error) Message {
	if err == nil {
		return Message{}
	}
	text := err.Error()
	inner, ok := errors.AsType[*messageError](err)
	switch {
	case !ok:
		return Message{text: text}
	case inner.message.text == text:
		return inner.message
	}
	return Message{Reason: inner.message.Reason, text: text}
}
