// libcurl, loaded on first use.
#pragma once

#include <covey/storage/impl/s3/shared_library.hpp>

#include <curl/curl.h>

namespace covey::storage::detail::s3 {

/// A base class, so that an old version is reported before a function that it lacks.
class initialized_libcurl : public shared_library {
protected:
    initialized_libcurl() : shared_library("libcurl.so.4", "libcurl (Debian: libcurl4)") {
        COVEY_LOADED_FUNCTION(version, curl_version_info);
        COVEY_LOADED_FUNCTION(global_init, curl_global_init);
        // Older versions cannot sign an upload.
        if (version(CURLVERSION_NOW)->version_num < 0x075800) throw storage_error("S3 needs libcurl 7.88 or later");
        if (global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) throw storage_error("libcurl cannot be initialized");
    }
};

class libcurl : initialized_libcurl {
public:
    /// Throws storage_error if the library is missing or too old.
    static const libcurl& get() {
        static const libcurl instance;
        return instance;
    }

    COVEY_LOADED_FUNCTION(init, curl_easy_init);
    COVEY_LOADED_FUNCTION(cleanup, curl_easy_cleanup);
    COVEY_LOADED_FUNCTION(reset, curl_easy_reset);
    COVEY_LOADED_FUNCTION(set_option, curl_easy_setopt);
    COVEY_LOADED_FUNCTION(perform, curl_easy_perform);
    COVEY_LOADED_FUNCTION(get_info, curl_easy_getinfo);
    COVEY_LOADED_FUNCTION(header, curl_easy_header);
    COVEY_LOADED_FUNCTION(describe, curl_easy_strerror);
    COVEY_LOADED_FUNCTION(append, curl_slist_append);
    COVEY_LOADED_FUNCTION(free_list, curl_slist_free_all);
};

}  // namespace covey::storage::detail::s3
