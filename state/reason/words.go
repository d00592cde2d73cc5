package reason

// swarmWords are the fixed messages that Docker's API has for the steps of tasks and updates. Every healthy task and
// service has one of them, so they get no entry in a Table: it would be stored for each, and shown as a label.
var swarmWords = map[string]Code{
	"created":                         "",
	"pending task scheduling":         "",
	"scheduler assigned task to node": "",
	"accepted":                        "",
	"preparing":                       Step,
	"prepared":                        Step,
	"starting":                        "",
	"started":                         "",
	"finished":                        "",
	"shutdown":                        "",
	"shutdown before it was assigned": "",
	"update in progress":              "",
	"update completed":                "",
	"manually requested rollback":     "",
	"rollback completed":              "",
}

// swarmWord returns the public message for a text that is exactly one of swarmWords.
func swarmWord(text string) (m Message, ok bool) {
	code, ok := swarmWords[text]
	if !ok {
		return Message{}, false
	}
	return Public(text).As(code), true
}
