// Package spelling suggests the word that a user probably meant to type.
package spelling

import (
	"fmt"
	"strings"

	"github.com/xrash/smetrics"
)

// DidYouMean returns " (did you mean WORD?)" with the word that is most similar to the wrong one, or "" if none is
// similar.
func DidYouMean(prefix, wrong string, words []string) string {
	best, least := "", max(1, len(wrong)/3)+1
	for _, word := range words {
		d := Distance(strings.ToLower(wrong), word)
		if strings.HasPrefix(word, strings.ToLower(wrong)) && len(wrong) >= 3 {
			d = 1 // the beginning of a long word is similar
		}
		if d < least {
			best, least = word, d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(" (did you mean %s%s?)", prefix, best)
}

// Distance returns how many characters must be inserted, deleted or replaced. Words that differ only by two swapped
// neighbors have the distance 1, because that is the most common typo.
func Distance(a, b string) int {
	d := smetrics.WagnerFischer(a, b, 1, 1, 1)
	for i := 1; d == 2 && i < len(a); i++ {
		if a[:i-1]+a[i:i+1]+a[i-1:i]+a[i+1:] == b {
			return 1
		}
	}
	return d
}
