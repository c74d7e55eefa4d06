# Two images, built from the root of the repository:
#
#   docker build -f tools/operator/Dockerfile --target operator -t REGISTRY/covey-operator:0.7.0 .
#   docker build -f tools/operator/Dockerfile --target runtime -t REGISTRY/app:1 .
#
# "runtime" has peerd and the example primes. Use it for a CoveyCluster, or as the base of your program's image.
ARG AWS_CLI_IMAGE=amazon/aws-cli:latest
FROM ${AWS_CLI_IMAGE} AS aws-cli

FROM debian:12-slim AS sources
RUN apt-get update && apt-get install -y --no-install-recommends clang-22 python3-pip ninja-build pkg-config libasio-dev libcereal-dev \
    libssl-dev libcli11-dev nlohmann-json3-dev libcpp-httplib-dev libsqlite3-dev libcctz-dev libnghttp2-dev libtomlplusplus-dev \
    libboost1.81-dev libelf-dev libseccomp-dev zlib1g-dev libcurl4-openssl-dev libexpat1-dev
RUN pip install --break-system-packages 'cmake>=4.4'
COPY . /src
RUN CXX=clang++-22 cmake -S /src -B /build -G Ninja -DCMAKE_BUILD_TYPE=Release -DCOVEY_BUILD_TESTS=OFF -DCOVEY_BUILD_BENCH=OFF -DCOVEY_S3=ON

FROM sources AS build-operator
RUN cmake --build /build --target covey-operator

FROM sources AS build-runtime
RUN cmake --build /build --target peerd primes

FROM debian:12-slim AS runtime
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libcpp-httplib0.11 libsqlite3-0 libcctz2 libnghttp2-14 \
    libtomlplusplus3 libelf1 libseccomp2 zlib1g libcurl4 libexpat1 tzdata && rm -rf /var/lib/apt/lists/*
# Only for S3 with a role instead of keys. Debian 12's AWS CLI predates EKS Pod Identity. It keeps a cache below HOME.
COPY --from=aws-cli /usr/local/aws-cli /usr/local/aws-cli
ENV PATH=$PATH:/usr/local/aws-cli/v2/current/bin HOME=/tmp
COPY --from=build-runtime /build/bin/peerd /build/bin/primes /usr/local/bin/
USER 65532:65532
WORKDIR /tmp
CMD ["peerd", "--help"]

FROM debian:12-slim AS operator
RUN apt-get update && apt-get install -y --no-install-recommends libcpp-httplib0.11 && rm -rf /var/lib/apt/lists/*
COPY --from=build-operator /build/bin/covey-operator /usr/local/bin/
USER 65532:65532
ENTRYPOINT ["covey-operator"]
