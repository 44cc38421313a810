module yeoul.io/tests/schemas

go 1.27.0

require (
	github.com/bufbuild/protocompile v0.14.1
	github.com/linkedin/goavro/v2 v2.15.0
	github.com/twmb/franz-go v1.22.6
	github.com/twmb/franz-go/pkg/sr v1.9.0
	google.golang.org/protobuf v1.36.12
)

require (
	github.com/golang/snappy v1.0.0 // indirect
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/pierrec/lz4/v4 v4.2.1 // indirect
	github.com/twmb/franz-go/pkg/kmsg v1.15.3 // indirect
	golang.org/x/sync v0.25.0 // indirect
)
