// Package imagename names the images that deployers may use without a registry.
//
// An engine has one list of names for all its clients, so the name is where the owner of an image is recorded:
//
//	meshswarm.alt/STACK/NAME.alt:TAG     built or uploaded for one stack
//	shared.meshswarm.alt/NAME.alt:TAG    shared with all deployers by an admin
//
// No registry can have these names, because the DNS never contains the domain "alt" (RFC 9476), and nodes do not try to
// pull them. The API lets a deployer write only the names of its own stacks.
package imagename

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/distribution/reference"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

const (
	stacksHost = "meshswarm.alt"
	sharedHost = "shared." + stacksHost
	// encoded precedes the hex form of a stack's name that is not a valid path segment, such as "Shop". Other stacks'
	// segments have no dot.
	encoded = "x."
	// ending ends each repository. Podman takes a name without a registry for any image whose name ends with it, so
	// meshswarm.alt/shop/web would be run in place of an admin's web, and would get the images that are tagged web.
	ending = ".alt"
)

var (
	plainSegment = lazyregexp.New(`^[a-z0-9]+((_|__|-+)[a-z0-9]+)*$`)
	notInPath    = lazyregexp.New(`[^a-z0-9.-]+`)
	uniqueSuffix = lazyregexp.New(`-[0-9a-f]{12}$`)
	reservedName = lazyregexp.New(`(?:shared\.meshswarm\.alt|meshswarm\.alt/[a-z0-9._-]+)/([a-z0-9._/-]+)\.alt\b`)
)

func segment(stack string) string {
	if plainSegment.MatchString(stack) {
		return stack
	}
	return encoded + hex.EncodeToString([]byte(stack))
}

// In returns the name that an image has in a stack: meshswarm.alt/shop/web.alt:1 for web:1. A name that is in the
// stack already is returned with its tag.
func In(stack, name string) (string, error) {
	return below(stacksHost+"/"+segment(stack)+"/", name)
}

// Shared returns the name under which an admin shares an image.
func Shared(name string) (string, error) { return below(sharedHost+"/", name) }

func below(prefix, name string) (string, error) {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return "", fmt.Errorf("%.200q is not the name of an image: %w", name, err)
	}
	if _, pinned := named.(reference.Digested); pinned {
		return "", fmt.Errorf("%s has a digest: name the image by its tag", name)
	}
	repository, tag := reference.FamiliarName(named), "latest"
	if tagged, hasTag := named.(reference.Tagged); hasTag {
		tag = tagged.Tag()
	}
	if strings.HasPrefix(repository, prefix) {
		return strings.TrimSuffix(repository, ending) + ending + ":" + tag, nil
	}
	full := repository + ending + ":" + tag
	if IsReserved(name) {
		return "", fmt.Errorf("%s is a reserved name outside of %s", name, prefix)
	}
	if first, rest, found := strings.Cut(full, "/"); found && first == reference.Domain(named) {
		host := notInPath.ReplaceAllString(strings.ToLower(first), "_") // it may have a port, or be an IPv6 address
		full = strings.Trim(host, "_") + "/" + rest
	}
	if _, err := reference.ParseNamed(prefix + full); err != nil {
		return "", fmt.Errorf("%s cannot be named %s%s: %w", name, prefix, full, err)
	}
	return prefix + full, nil
}

// Plain replaces the results of In and Shared in a text by the names that users know.
func Plain(text string) string {
	if !strings.Contains(text, stacksHost) {
		return text
	}
	return reservedName.ReplaceAllString(text, "$1")
}

// StackOf returns the stack that a name belongs to, or "". The name may have a digest.
func StackOf(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil || reference.Domain(named) != stacksHost || !strings.HasSuffix(named.Name(), ending) {
		return ""
	}
	first, _, found := strings.Cut(reference.Path(named), "/")
	stack := first
	if digits, isEncoded := strings.CutPrefix(first, encoded); isEncoded {
		decoded, _ := hex.DecodeString(digits) // the comparison below notices an error
		stack = string(decoded)
	}
	if !found || segment(stack) != first {
		return ""
	}
	return stack
}

// IsShared reports whether a name is one that Shared returns, with or without a digest.
func IsShared(name string) bool {
	named, err := reference.ParseNormalizedNamed(name)
	return err == nil && reference.Domain(named) == sharedHost
}

// IsReserved reports whether a name is in this package's domain, in any spelling. No registry has such an image.
func IsReserved(name string) bool {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return false
	}
	host, _, _ := strings.Cut(strings.ToLower(reference.Domain(named)), ":")
	return host == stacksHost || strings.HasSuffix(host, "."+stacksHost)
}

// Unique adds the beginning of an image's ID to its tag: shop/web:1 → shop/web:1-3fa9c1d2e4b5. Services run the images
// that a deploy has built under such names.
func Unique(name, id string) (string, error) {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return "", err
	}
	tagged, ok := reference.TagNameOnly(named).(reference.NamedTagged)
	if !ok {
		return "", fmt.Errorf("%s has a digest, and cannot be built", name)
	}
	unique, err := reference.WithTag(reference.TrimNamed(named), fmt.Sprintf("%.115s%s", tagged.Tag(), suffix(id)))
	if err != nil {
		return "", err
	}
	return reference.FamiliarString(unique), nil
}

// IsUnique reports whether a name is one that Unique makes of an ID.
func IsUnique(name, id string) bool { return id != "" && strings.HasSuffix(name, suffix(id)) }

// ShortID returns the beginning of the ID in a name that Unique has made, or "".
func ShortID(name string) string { return strings.TrimPrefix(uniqueSuffix.FindString(name), "-") }

func suffix(id string) string {
	_, hash, _ := strings.Cut(id, ":")
	return fmt.Sprintf("-%.12s", hash)
}
