// The options of an app's callers and of its functions.
#pragma once

#include <covey/core/option_text.hpp>
#include <covey/core/time.hpp>

#include <cstdint>

namespace covey::app {

/// How a caller reaches an app.
struct client_options {
    /// Comma-separated HOST:PORT or https://HOST:PORT of the app's port. Empty: the app's line in the file that COVEY_APPS_FILE names.
    option_text addresses{};
    /// The bearer token. Empty: COVEY_HTTP_TOKEN.
    option_text token{};
    /// `call` may run the function again after a lost connection or status 502 or 503.
    bool idempotent = false;
    /// How long requests are tried again after a failure. Every address is tried at least once.
    duration retry_timeout = std::chrono::seconds(60);
    /// A PEM file with the authorities that may sign the certificate of an https address. Empty: the system's, or SSL_CERT_FILE.
    option_text ca_file{};
};

/// How an app keeps and runs spawned calls.
struct spawn_options {
    /// A directory or S3 prefix that all replicas share. Empty: apps/NAME/calls in the cluster's storage.
    option_text location{};
    /// The calls that one replica runs at a time.
    std::uint32_t max_running = 8;
    /// The unfinished calls, as one replica last saw them, above which `spawn` is refused.
    std::uint32_t max_pending = 100'000;
    /// A call fails after it has been lost with this many replicas. The last attempt runs without other spawned calls.
    std::uint32_t max_attempts = 4;
    /// A call runs again when its replica has been silent for this time.
    duration lease_timeout = std::chrono::seconds(15);
    /// How long a result is kept at least.
    duration retention = std::chrono::hours(7 * 24);
};

}  // namespace covey::app
