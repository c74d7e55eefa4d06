// libcurl, loaded on first use.
#pragma once

#include <covey/storage/impl/s3/shared_library.hpp>

#include <curl/curl.h>

namespace covey::storage::detail::s3 {

class libcurl : shared_library {
public:
    /// Throws storage_error if the library is missing or too old.
    static const libcurl& get() {
        static const libcurl instance;
        return instance;
    }

    decltype(&curl_easy_init) init = nullptr;
    decltype(&curl_easy_cleanup) cleanup = nullptr;
    decltype(&curl_easy_reset) reset = nullptr;
    decltype(&curl_easy_setopt) set_option = nullptr;
    decltype(&curl_easy_perform) perform = nullptr;
    decltype(&curl_easy_getinfo) get_info = nullptr;
    decltype(&curl_easy_header) header = nullptr;
    decltype(&curl_easy_strerror) describe = nullptr;
    decltype(&curl_slist_append) append = nullptr;
    decltype(&curl_slist_free_all) free_list = nullptr;

private:
    libcurl() : shared_library("libcurl.so.4", "libcurl (Debian: libcurl4)") {
        decltype(&curl_version_info) version = nullptr;
        decltype(&curl_global_init) global_init = nullptr;
        load(version, "curl_version_info");
        load(global_init, "curl_global_init");
        // Older versions cannot sign an upload.
        if (version(CURLVERSION_NOW)->version_num < 0x075800) throw storage_error("S3 needs libcurl 7.88 or later");
        if (global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) throw storage_error("libcurl cannot be initialized");
        load(init, "curl_easy_init");
        load(cleanup, "curl_easy_cleanup");
        load(reset, "curl_easy_reset");
        load(set_option, "curl_easy_setopt");
        load(perform, "curl_easy_perform");
        load(get_info, "curl_easy_getinfo");
        load(header, "curl_easy_header");
        load(describe, "curl_easy_strerror");
        load(append, "curl_slist_append");
        load(free_list, "curl_slist_free_all");
    }
};

}  // namespace covey::storage::detail::s3
