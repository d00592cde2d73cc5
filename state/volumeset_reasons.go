package state

import (
	"slices"

	"github.com/meshswarm/meshswarm/state/reason"
)

// SetReasons rebuilds Reasons for the texts that the set has now. Call it after writing a text, with that text's
// message. The other texts keep their entries, and the entries of texts that are gone disappear.
func (s *VolumeSet) SetReasons(written ...reason.Message) {
	s.Reasons = reason.TableOf(messagesOf(s.texts(), written, s.Reasons)...)
}

// SetReasons is VolumeSet.SetReasons for a report.
func (r *VolumeSetReport) SetReasons(written ...reason.Message) {
	r.Reasons = reason.TableOf(messagesOf(r.texts(), written, r.Reasons)...)
}

// messagesOf returns the message for each text: one of written, or else the one from the old table.
func messagesOf(texts []string, written []reason.Message, old reason.Table) (messages []reason.Message) {
	for _, text := range texts {
		if i := slices.IndexFunc(written, func(m reason.Message) bool { return m.String() == text }); i >= 0 {
			messages = append(messages, written[i])
		} else {
			messages = append(messages, old.Of(text))
		}
	}
	return messages
}

// texts returns the texts that Reasons covers, in a fixed order. Most are empty.
func (s *VolumeSet) texts() []string {
	texts := []string{s.Problem, s.Status.Err, s.Status.NoWAL}
	for _, c := range []*HolderChange{s.Change, s.Last} {
		if c != nil {
			texts = append(texts, c.Err)
		}
	}
	for _, c := range s.Copies {
		texts = append(texts, c.Err)
	}
	for _, q := range s.Requests {
		texts = append(texts, q.Err)
	}
	for _, f := range s.Former {
		texts = append(texts, f.Err)
	}
	for _, f := range s.Faults {
		texts = append(texts, f.Err)
	}
	return texts
}

// texts is VolumeSet.texts for a report.
func (r *VolumeSetReport) texts() []string {
	texts := []string{r.FormerErr, r.Fault}
	if r.Status != nil {
		texts = append(texts, r.Status.Err, r.Status.NoWAL)
	}
	if r.Change != nil {
		texts = append(texts, r.Change.Err)
	}
	for _, c := range r.Copies {
		texts = append(texts, c.Err)
	}
	for _, a := range r.Answers {
		texts = append(texts, a.Err)
	}
	return texts
}

// clippedMessages returns the report's messages that have an entry, with their texts as a set stores them. A node's
// table is untrusted, so it is only read, and not at all if it is too long.
func (r *VolumeSetReport) clippedMessages() (messages []reason.Message) {
	if len(r.Reasons) > maxReportTable {
		return nil
	}
	for _, text := range r.texts() {
		m := r.Reasons.Of(text)
		if reason.TableOf(m) != "" {
			messages = append(messages, m.Clipped(reason.Clip(text, maxReportText)))
		}
	}
	return messages
}
