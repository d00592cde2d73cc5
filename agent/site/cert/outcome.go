package cert

import (
	"strings"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The values of state.Failure.Code. They are stored, so they never change.
const (
	codeValidationFailed reason.Code = "validation-failed"
	codeRateLimited      reason.Code = "rate-limited"
	// codeRefused is for any other failure that another attempt soon after would repeat.
	codeRefused  reason.Code = "refused"
	codeNoAnswer reason.Code = "no-answer"
)

// These join the parts of a failed validation's text. validationFromText splits stored texts there.
const says, earlier = "; the CA says: ", "; before that: "

// outcome is how an attempt has failed.
type outcome struct {
	code reason.Code
	text reason.Message
	// validation is set with codeValidationFailed.
	validation state.FailedValidation
}

// unmarked returns the words of a CA or a DNS provider as a message. Viewers see only the known phrases in them.
func unmarked(words string) reason.Message { return reason.Foreign(words) }

// validationOf returns the parts of a failed validation, or false if f has another cause.
func validationOf(f *state.Failure) (state.FailedValidation, bool) {
	if f.Code == "" {
		return validationFromText(f.Text)
	}
	return f.Validation, f.Code == codeValidationFailed
}

// validationFromText is validationOf for stored data: failures up to format 4 have no code. No other function of this
// package reads the words of a failure.
func validationFromText(text string) (state.FailedValidation, bool) {
	last, before, _ := strings.Cut(text, earlier)
	advice, answer, ok := strings.Cut(last, says)
	if !ok {
		return state.FailedValidation{}, false
	}
	return state.FailedValidation{Advice: advice, Answer: answer, Earlier: before}, true
}

// answersOf returns the CA's answer to a failed validation, followed by its answer to the previous validation.
func answersOf(v state.FailedValidation) string {
	if v.Earlier == "" {
		return v.Answer
	}
	return v.Answer + earlier + v.Earlier
}
