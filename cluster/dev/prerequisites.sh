#!/usr/bin/env bash
# Installs what building, running and testing need and this machine lacks. Does nothing when all is there.
#
#   prerequisites.sh up                for `make up`; HSM=software does without SoftHSM
#   prerequisites.sh check             for `make check`
#   prerequisites.sh test              for `make test`
#   prerequisites.sh test-clients      for `make test-clients`
#   prerequisites.sh packages          for making and testing the packages and the wheels
#   prerequisites.sh tool NAME         prints the path of cargo-deny, cargo-mutants, cargo-nextest, minio, mongod, vault, tofu, grpcurl,
#                                      cosign, age, openssl-3.5, weed, nomad, etcd, helm, kubectl, kube-apiserver, kube-apiserver-old,
#                                      kube-controller-manager or mdbook
#   prerequisites.sh ceph              prints the folder into which it has unpacked Debian's packages of Ceph
#   prerequisites.sh old-libraries     prints the folders with the oldest glibc and C++ library that a release supports
#   prerequisites.sh providers         prints the folders with Terraform's providers for AWS and Vault, one a line
#   prerequisites.sh python [MODULE]   prints a Python that has the module, or else `cryptography`
#
# These make an environment in ~/.cache/conclave/tools if needed, and print where it is:
#
#   prerequisites.sh venv              the Python for the tests of the Python client
#   prerequisites.sh clients           the folder with the clients of the doors
#   prerequisites.sh ansible           the folder with Ansible
#   prerequisites.sh schemathesis      the folder with schemathesis
#   prerequisites.sh packagers         the Python that makes the wheels
#   prerequisites.sh sqlalchemy-2.0    the folder with that series of SQLAlchemy, for the slow tests of the Python client
#   prerequisites.sh clouds            the Python for the tests of the bridge
#   prerequisites.sh linters           the folder with ruff and mypy
#   prerequisites.sh browser           the modules for the tests of the console
#   prerequisites.sh modules           the modules with ESLint, tsc and buf
set -euo pipefail
# Make's job server is closed to this script, and cargo would warn of that.
unset MAKEFLAGS MFLAGS
shopt -s nullglob

readonly tools=$HOME/.cache/conclave/tools nextest=0.9.132 mdbook=0.5.2

fail() {
    printf 'conclave: %s\n' "$*" >&2
    exit 1
}

has() {
    command -v "$1" >/dev/null 2>&1
}

any() {
    (($# > 0))
}

has_compiler() {
    has cc && { has c++ || has g++ || has clang++; }
}

# bindgen loads libclang, and libclang needs the headers that come with it.
has_libclang() {
    any ${LIBCLANG_PATH:+"$LIBCLANG_PATH"/libclang*.so*} /usr/lib/llvm-*/lib/libclang{,-[0-9]*}.so* \
        /usr/lib/*/libclang{,-[0-9]*}.so* /usr/lib{,64}/libclang{,-[0-9]*}.so* &&
        any /usr/lib/llvm-*/lib/clang/*/include/stddef.h /usr/lib/clang/*/include/stddef.h \
            /usr/lib64/clang/*/include/stddef.h
}

has_softhsm() {
    has softhsm2-util && "$(dirname "$0")/softhsm-module.sh" >/dev/null 2>&1
}

# The module that lets keys out.
has_softokn() {
    any /usr/lib/*/libsoftokn3.so /usr/lib64/libsoftokn3.so
}

# Debian keeps it where only root looks.
has_ip() {
    has ip || [[ -x /usr/sbin/ip || -x /sbin/ip ]]
}

# Tests use Python for second implementations of algorithms (`cryptography`), and for a client of the KMS plugin
# (`grpc`). find_python MODULE: these may be two Pythons.
find_python() {
    local python
    for python in "${CONCLAVE_PYTHON:-}" python3 /usr/bin/python3; do
        if [[ -n $python ]] && "$python" -c "import $1" >/dev/null 2>&1; then
            command -v "$python"
            return
        fi
    done
    return 1
}

# make_venv FOLDER: Debian's packages are too old for the requirements in this folder, so they have a virtual environment. Sets `venv`.
# The name changes with the requirements, so checkouts with different requirements do not disturb each other.
make_venv() {
    local python requirements
    requirements=$(dirname "$0")/../../$1/requirements.txt
    venv=$tools/python-$(cksum <"$requirements" | cut -d' ' -f1)
    [[ -e $venv/complete && -x $venv/bin/python ]] && return
    python=$(find_python ensurepip) || fail "no Python with the module 'ensurepip': run cluster/dev/prerequisites.sh test"
    echo "conclave: pip will now install $1/requirements.txt into $venv" >&2
    "$python" -m venv --clear "$venv" >&2
    "$venv/bin/python" -m pip install --quiet --no-compile --only-binary :all: --requirement "$requirements" >&2 </dev/null ||
        fail "pip could not install $requirements, which needs Python 3.10 or newer"
    touch "$venv/complete"
}

# make_modules FOLDER: the same for a package.json. Sets `modules`.
make_modules() {
    local list folder
    list=$(dirname "$0")/../../$1/package.json
    folder=$tools/node-$(cksum <"$list" | cut -d' ' -f1)
    modules=$folder/node_modules
    [[ -e $folder/complete ]] && return
    node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || fail "$1 needs Node.js 26 or newer, from https://nodejs.org"
    echo "conclave: npm will now install $1/package.json into $folder" >&2
    install -D -m 644 "$list" "$folder/package.json"
    npm install --prefix "$folder" --ignore-scripts --no-audit --no-fund >&2 </dev/null || fail "npm could not install $list"
    touch "$folder/complete"
}

# cargo_tool NAME VERSION [OPTION…]: compiling takes some minutes, once on each machine.
cargo_tool() {
    local found
    found=$("$tools/bin/$1" --version 2>/dev/null || "$tools/bin/$1" "${1#cargo-}" --version 2>/dev/null || true)
    if [[ $found != "$1 $2"* && $found != "$1 v$2"* ]]; then
        echo "conclave: cargo will now compile $1 into $tools" >&2
        CARGO_TARGET_DIR=$tools/target cargo install --locked --root "$tools" --version "$2" "${@:3}" "$1" >&2
        rm -rf "$tools/target"
    fi
    echo "$tools/bin/$1"
}

# prebuilt_tool NAME VERSION: takes conda-forge's build if micromamba is here, and else compiles the tool.
prebuilt_tool() {
    local prefix=$tools/$1-$2
    if [[ ! -x $prefix/bin/$1 ]] && has micromamba; then
        echo "conclave: micromamba will now install $1 into $prefix" >&2
        micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "$1=$2" >&2 || true
    fi
    if [[ -x $prefix/bin/$1 ]]; then
        echo "$prefix/bin/$1"
    else
        cargo_tool "$1" "$2" --debug
    fi
}

# conda_file PATH PACKAGE [OPTION…]: prints where a file or folder of this package is.
conda_file() {
    if [[ ! -e $tools/$2/$1 ]]; then
        has micromamba || fail "$2 is missing: install micromamba, which fetches it from conda-forge"
        micromamba create --quiet --yes --prefix "$tools/$2" --channel conda-forge "${@:3}" "$2" >&2
    fi
    echo "$tools/$2/$1"
}

# conda_tool NAME PACKAGE [OPTION…]: for a program that Debian lacks.
conda_tool() {
    command -v "$1" || conda_file "bin/$1" "${@:2}"
}

# unpack NAME PACKAGE…: prints a folder with the files of these Debian packages, and of their libraries that this machine lacks.
# For packages whose installation would add services, users or rules for disks.
unpack() {
    local folder=$tools/$1 libraries file
    if [[ ! -e $folder/complete ]]; then
        has apt-get || fail "$1 is missing, and there is no apt-get here to fetch it"
        echo "conclave: apt-get will now download ${*:2}, to unpack them into $folder" >&2
        libraries=$(apt-get install --simulate --no-install-recommends "${@:2}" | awk '/^Inst lib[^ ]* \(/ { print $2 }') ||
            fail "apt-get cannot find ${*:2}: run apt-get update, and try again"
        rm -rf "$folder"
        mkdir -p "$folder"
        (cd "$folder" && xargs apt-get download --quiet "${@:2}" <<<"$libraries" >&2) ||
            fail "apt-get could not download ${*:2}: run apt-get update, and try again"
        for file in "$folder"/*.deb; do
            dpkg-deb --extract "$file" "$folder"
            rm "$file"
        done
        touch "$folder/complete"
    fi
    echo "$folder"
}

# Sets `packages` to the Debian packages that are missing.
find_missing() {
    packages=()
    if [[ $purpose == packages ]]; then
        has dpkg-shlibdeps || packages+=(dpkg-dev)
        has jq || packages+=(jq)
        has pgrep || packages+=(procps)
        has systemctl || packages+=(systemd)
        has xz || packages+=(xz-utils)
    fi
    if [[ $purpose == test-clients ]]; then
        [[ -e /usr/lib/mysql/plugin/hashicorp_key_management.so ]] || packages+=(mariadb-server mariadb-plugin-hashicorp-key-management)
        [[ -x /usr/sbin/nginx ]] || packages+=(nginx-light)
        has go || packages+=(golang-go)
        has protoc-gen-go || packages+=(protoc-gen-go)
        [[ -d /usr/share/gocode/src/google.golang.org/protobuf ]] || packages+=(golang-google-protobuf-dev)
        has jarsigner || packages+=(default-jdk-headless)
        has podman || packages+=(podman runc catatonit)
        has buildah || packages+=(buildah)
        [[ -x /usr/sbin/debootstrap ]] || packages+=(debootstrap)
        has certutil || packages+=(libnss3-tools)
        has p11tool || packages+=(gnutls-bin)
        has p11-kit || packages+=(p11-kit)
        [[ -x /usr/sbin/cryptsetup ]] || packages+=(cryptsetup-bin)
        # Since Debian 13, systemd-cryptenroll has a package of its own.
        has systemd-cryptenroll || packages+=("$(apt-cache show systemd-cryptsetup >/dev/null 2>&1 && echo systemd-cryptsetup || echo systemd)")
    fi
    if [[ $purpose == test ]]; then
        has chromium || packages+=(chromium)
        has firefox-esr || has firefox || packages+=(firefox-esr)
        has certutil || packages+=(libnss3-tools)
        has jq || packages+=(jq)
        has xz || packages+=(xz-utils)
        has shellcheck || packages+=(shellcheck)
        [[ -x /usr/sbin/haproxy ]] || packages+=(haproxy)
        has initdb || any /usr/lib/postgresql/*/bin/initdb || packages+=(postgresql)
        # The tokens of chaos/e2e/hsm.
        [[ -e /usr/include/p11-kit-1/p11-kit/pkcs11.h ]] || packages+=(libp11-kit-dev)
        has p11-kit || packages+=(p11-kit)
        any /usr/lib/*/pkcs11/p11-kit-client.s[o] /usr/lib64/pkcs11/p11-kit-client.s[o] || packages+=(p11-kit-modules)
        has swtpm || packages+=(swtpm)
        has tpm2_ptool || packages+=(libtpm2-pkcs11-tools)
        any /usr/lib/*/libtpm2_pkcs11.so.[1] /usr/lib64/libtpm2_pkcs11.so.[1] || packages+=(libtpm2-pkcs11-1)
        any /usr/lib/*/libtss2-tcti-swtpm.so.[0] /usr/lib64/libtss2-tcti-swtpm.so.[0] || packages+=(libtss2-tcti-swtpm0)
        any /usr/lib/*/libtss2-tcti-tabrmd.so.[0] /usr/lib64/libtss2-tcti-tabrmd.so.[0] || packages+=(libtss2-tcti-tabrmd0)
        [[ -x /usr/sbin/tpm2-abrmd ]] || packages+=(tpm2-abrmd)
        has dbus-daemon || packages+=(dbus-daemon)
    fi
    has_compiler || packages+=(g++)
    has make || packages+=(make)
    has_libclang || packages+=(libclang-dev)
    has openssl || packages+=(openssl)
    has python3 || packages+=(python3)
    if [[ $purpose != up || ${HSM:-pkcs11} != software ]]; then
        has_softhsm || packages+=(softhsm2)
    fi
    if [[ ${FIPS:-} == yes ]]; then
        has cmake || packages+=(cmake)
        has go || packages+=(golang-go)
        has perl || packages+=(perl)
    fi
    if [[ $purpose != up ]]; then
        python3 -c 'import ensurepip' 2>/dev/null || packages+=(python3-venv)
        find_python cryptography >/dev/null || packages+=(python3 python3-cryptography)
        find_python grpc >/dev/null || packages+=(python3 python3-grpcio)
        has_ip || packages+=(iproute2)
        has ssh-keygen || packages+=(openssh-client)
        [[ $purpose != test ]] || has prometheus || packages+=(prometheus)
        has curl || packages+=(curl)
        has git || packages+=(git)
        has_softokn || packages+=(libnss3)
        has faketime || packages+=(faketime)
        has pkcs11-tool || packages+=(opensc)
        any /usr/lib/*/engines-3/pkcs11.s[o] /usr/lib64/engines-3/pkcs11.s[o] || packages+=(libengine-pkcs11-openssl)
    fi
}

install_packages() {
    local as_root hint install new_services=() service wanted
    if ! has apt-get; then
        hint=''
        [[ $purpose == up && " ${packages[*]} " == *' softhsm2 '* ]] &&
            hint='. Without a PKCS#11 module, run: make up HSM=software'
        fail "missing (by their Debian names): ${packages[*]}. There is no apt-get here: install them yourself$hint"
    fi

    as_root=()
    if ((EUID != 0)); then
        has sudo || fail "missing: ${packages[*]}. As root, run: apt-get install ${packages[*]}"
        as_root=(sudo)
    fi

    if [[ -d /run/systemd/system ]]; then
        [[ " ${packages[*]} " != *' prometheus '* ]] || new_services+=(prometheus)
        [[ " ${packages[*]} " != *' tpm2-abrmd '* ]] || new_services+=(tpm2-abrmd)
        [[ " ${packages[*]} " != *' nginx-light '* ]] || new_services+=(nginx)
        [[ " ${packages[*]} " != *' haproxy '* ]] || new_services+=(haproxy)
        [[ " ${packages[*]} " != *' postgresql '* ]] || new_services+=(postgresql)
        [[ " ${packages[*]} " != *' mariadb-server '* || -e /usr/sbin/mariadbd ]] || new_services+=(mariadb)
    fi
    echo "conclave: this machine lacks, and apt-get will now install: ${packages[*]}"
    install=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install --yes
        --no-install-recommends "${packages[@]}")
    if ! "${install[@]}" </dev/null; then
        echo "conclave: once more, with fresh package lists"
        "${as_root[@]}" apt-get update </dev/null
        "${install[@]}" </dev/null || fail "apt-get could not install ${packages[*]}"
    fi

    # Debian starts a package's service. The tests start their own servers.
    for service in "${new_services[@]}"; do
        "${as_root[@]}" systemctl disable --now "$service"
    done

    wanted=("${packages[@]}")
    find_missing
    ((${#packages[@]} == 0)) || fail "installed ${wanted[*]}, and yet cannot find: ${packages[*]}"
}

purpose=${1:-test}
case $purpose in
up | check | test | test-clients | packages) ;;
tool)
    case ${2:-} in
    cargo-deny) prebuilt_tool cargo-deny 0.19.0 ;;
    cargo-mutants) cargo_tool cargo-mutants 27.1.0 --debug ;;
    cargo-nextest) command -v cargo-nextest || prebuilt_tool cargo-nextest "$nextest" ;;
    # Never the one on the PATH: another version would make other packages.
    mdbook) prebuilt_tool mdbook "$mdbook" ;;
    mongod) conda_tool mongod mongodb ;;
    minio) conda_tool minio minio-server ;;
    # These programs are linked statically. The dependencies of kubernetes-server are 300 MB of other programs.
    openssl-3.5) conda_file bin/openssl openssl=3.5 ;;
    age) conda_file bin/age age=1.3 --no-deps ;;
    vault | cosign | grpcurl | nomad) conda_tool "$2" "$2" --no-deps ;;
    weed) conda_tool weed seaweedfs --no-deps ;;
    tofu) conda_tool tofu opentofu --no-deps ;;
    etcd) conda_tool etcd etcd --no-deps ;;
    helm) conda_tool helm kubernetes-helm --no-deps ;;
    kubectl) conda_tool kubectl kubernetes-client --no-deps ;;
    kube-apiserver | kube-controller-manager) conda_tool "$2" kubernetes-server --no-deps ;;
    kube-apiserver-old) conda_file bin/kube-apiserver kubernetes-server=1.29.4 --no-deps ;;
    *) fail "usage: $0 tool NAME. The head of this script lists the names" ;;
    esac
    exit
    ;;
providers)
    conda_file plugins terraform-provider-aws --no-deps
    conda_file plugins terraform-provider-vault --no-deps
    exit
    ;;
old-libraries)
    conda_file x86_64-conda-linux-gnu/sysroot/lib64 sysroot_linux-64=2.34 --no-deps
    conda_file lib libstdcxx-ng=12.1.0 --no-deps
    conda_file lib libgcc-ng=12.1.0 --no-deps
    exit
    ;;
ceph)
    unpack ceph radosgw ceph-mon ceph-osd ceph-base ceph-common
    exit
    ;;
python)
    module=${2:-cryptography}
    find_python "$module" || fail "no Python with the module '$module': run cluster/dev/prerequisites.sh test"
    exit
    ;;
venv)
    make_venv crates/client/python/tests
    echo "$venv/bin/python"
    exit
    ;;
clients)
    make_venv crates/doors/tests
    echo "$venv/bin"
    exit
    ;;
ansible)
    make_venv crates/doors/tests/ansible
    echo "$venv/bin"
    exit
    ;;
schemathesis)
    make_venv crates/doors/tests/schemathesis
    echo "$venv/bin"
    exit
    ;;
packagers)
    make_venv cluster/release
    echo "$venv/bin/python"
    exit
    ;;
sqlalchemy-2.0)
    make_venv crates/client/python/tests/sqlalchemy-2.0
    "$venv/bin/python" -c 'import site; print(site.getsitepackages()[0])'
    exit
    ;;
clouds)
    make_venv crates/bridge/tests
    echo "$venv/bin/python"
    exit
    ;;
browser)
    make_modules crates/console/tests
    echo "$modules"
    exit
    ;;
linters)
    make_venv .ci
    echo "$venv/bin"
    exit
    ;;
modules)
    make_modules .ci
    echo "$modules"
    exit
    ;;
*) fail "usage: $0 up|check|test|test-clients|packages|tool NAME|providers|old-libraries|ceph|python [MODULE]|venv|sqlalchemy-2.0|clients|ansible|schemathesis|packagers|clouds|linters|browser|modules" ;;
esac

has cargo || fail "cargo is missing: install Rust with https://rustup.rs, open a new shell, and try again"
(($(cargo --version | cut -d. -f2) >= 100)) || fail "Conclave needs Rust 1.100 or newer: run rustup update"

if [[ $purpose == check || $purpose == test ]]; then
    cargo clippy --version >/dev/null || fail "clippy is missing: run rustup component add clippy"
    has cargo-nextest || prebuilt_tool cargo-nextest "$nextest" >/dev/null
fi

find_missing
((${#packages[@]} == 0)) || install_packages
if [[ $purpose == test || $purpose == packages ]]; then
    prebuilt_tool mdbook "$mdbook" >/dev/null
    make_venv cluster/release
fi
if [[ $purpose == test ]]; then
    make_venv crates/client/python/tests
    make_venv crates/doors/tests
    make_modules crates/console/tests
fi
