package snapshot

import "errors"

// IsBusy reports whether a bucket has asked to try a request again later, or has let it stall. Such an error says
// nothing about what the bucket has.
func IsBusy(err error) bool {
	_, refused := errors.AsType[*s3Error](err)
	return (refused && mayPass(err)) || errors.Is(err, ErrStalled)
}
