# shellcheck shell=sh disable=SC2034
# Provides Go for tests, which source this file. `require` checks that programs are installed; `choose_go` sets `go` to
# a Go that builds current modules, and may download it into the working directory.
# The Go version of Debian 12 cannot download the newer toolchain that a module requires.
newer=go1.26.8

require() {
    for program in "$@"; do
        if ! command -v "$program" >/dev/null; then
            echo "the program $program is missing: run .ci/install-tools interop" >&2
            exit 1
        fi
    done
}

# Copies the files of a module, because those in the cache are read-only.
fetch() {
    from=$(go mod download -json "$1" | sed -n 's/^[[:space:]]*"Dir": "\(.*\)",\{0,1\}$/\1/p')
    cp -r "$from" "$2"
    chmod -R u+w "$2"
}

choose_go() {
    go=go
    folder=$PWD
    case $(go env GOVERSION) in
    go1.1[0-9]* | go1.20*)
        fetch "golang.org/toolchain@v0.0.1-$newer.$(go env GOOS)-$(go env GOARCH)" go
        chmod -R u+x go/bin go/pkg/tool
        unset GOROOT
        go=$folder/go/bin/go
        ;;
    esac
}
