package state

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
)

// MaxRotated limits Rotated.Contents.
const MaxRotated = 1000

// Rotated remembers the contents of secrets and configs that rotations have replaced, so that no deploy brings one
// back. It belongs to the cluster, and so outlasts the secrets and their stacks. No response contains it.
type Rotated struct {
	// Key is the random key of the hashes.
	Key []byte `json:"Key"`
	// Contents has the oldest first.
	Contents []RotatedContent `json:"Contents,omitempty"`
}

// RotatedContent has keyed hashes: Of for the kind, stack and name of a secret or config, and Hash for these and a
// content.
type RotatedContent struct {
	Of   string `json:"Of"`
	Hash string `json:"Hash"`
}

// ContentName names a secret or config with all its versions.
type ContentName struct {
	Kind        Kind
	Stack, Name string
}

// NameOfContent returns the name that a secret or config shares with its other versions.
func NameOfContent(c Content) ContentName {
	a := c.Annotations()
	return ContentName{Kind: c.Kind(), Stack: a.Labels[LabelStack], Name: cmp.Or(a.Labels[LabelVersionOf], a.Name)}
}

// ContentData returns the content of a secret or config.
func ContentData(c Content) []byte {
	if s, isSecret := c.(*Secret); isSecret {
		return s.Spec.Data
	}
	return c.(*Config).Spec.Data
}

func (r *Rotated) entry(name ContentName, data []byte) RotatedContent {
	mac := hmac.New(sha256.New, r.Key)
	fmt.Fprintf(mac, "%q %q %q\n", name.Kind, name.Stack, name.Name)
	of := hex.EncodeToString(mac.Sum(nil)[:4])

	mac.Write(data)
	return RotatedContent{Of: of, Hash: hex.EncodeToString(mac.Sum(nil)[:12])}
}

// Has reports whether a rotation has replaced this content. r may be nil.
func (r *Rotated) Has(name ContentName, data []byte) bool {
	return r != nil && slices.Contains(r.Contents, r.entry(name, data))
}

// IsFull reports whether another content would displace one. r may be nil.
func (r *Rotated) IsFull() bool { return r != nil && len(r.Contents) >= MaxRotated }

// makeRoom forgets a content of the name that has the most, such as a certificate that is renewed daily. It spares the
// first of several, which is the most likely to be in a project's files.
func (r *Rotated) makeRoom() {
	places := map[string][]int{}
	var most []int
	for i, c := range r.Contents {
		places[c.Of] = append(places[c.Of], i)
		if len(places[c.Of]) > len(most) {
			most = places[c.Of]
		}
	}

	i := most[min(1, len(most)-1)]
	r.Contents = slices.Delete(r.Contents, i, i+1)
}

// RememberRotated returns the op, if one is needed, which records that a rotation has replaced a content.
func RememberRotated(v View, c Content) []Op {
	name, data := NameOfContent(c), ContentData(c)
	if v.Cluster() == nil || v.Cluster().Rotated.Has(name, data) {
		return nil
	}

	next := v.Cluster().Clone()
	if next.Rotated == nil {
		next.Rotated = &Rotated{Key: []byte(rand.Text())}
	}
	if next.Rotated.IsFull() {
		next.Rotated.makeRoom()
	}
	next.Rotated.Contents = append(next.Rotated.Contents, next.Rotated.entry(name, data))
	return []Op{{Action: Update, Object: next, Expected: v.Cluster().Modified}}
}

// ForgetRotated returns the op, if one is needed, which records that a content is valid again.
func ForgetRotated(v View, c Content) []Op {
	name, data := NameOfContent(c), ContentData(c)
	if v.Cluster() == nil || !v.Cluster().Rotated.Has(name, data) {
		return nil
	}

	next := v.Cluster().Clone()
	i := slices.Index(next.Rotated.Contents, next.Rotated.entry(name, data))
	next.Rotated.Contents = slices.Delete(next.Rotated.Contents, i, i+1)
	return []Op{{Action: Update, Object: next, Expected: v.Cluster().Modified}}
}
