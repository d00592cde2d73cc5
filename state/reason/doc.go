// Package reason keeps what a message means beside its text, so that no decision depends on an English sentence.
//
// A Message is a text for users, a Reason for programs, and marks that say which parts of the text are private.
// Sprintf and Errorf build one:
//
//	reason.Sprintf("waits for node %s: %s", name, reason.Private(constraint))
//	reason.Sprintf("failure of pre_start task %s", id).With(reason.Reason{Code: reason.HookFailed, ID: id})
//
// Docker's types have room only for the text. The rest is stored and sent in a Table beside it, and Table.Of puts the
// two together again. A table finds its entry by the digest of the text. So whoever overwrites a text and forgets the
// table cannot leave a wrong reason behind. The API shows an object's table as the Label,
// and a service's only to the clients that send UserAgentToken. An error in an HTTP response has its table in the
// Header.
//
// A text without an entry is one of Swarm's fixed words, or was stored before there were tables. For the latter,
// FromText derives its reason, and no other function reads the words of such a message.
//
// reason.go has the codes, and message.go builds messages.
//
// Shown turns a Message into what a viewer sees. All types are immutable values.
package reason
