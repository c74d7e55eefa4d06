// A library that is loaded on first use. Programs that use only directories then neither need it nor pay for loading its dependencies.
#pragma once

#include <covey/storage/error.hpp>

#include <dlfcn.h>

#include <string>

/// Declares a member of a class derived from shared_library that points to the function.
// NOLINTNEXTLINE(bugprone-macro-parentheses): `member` is the name of a declaration
#define COVEY_LOADED_FUNCTION(member, function) decltype(&(function)) member = load<decltype(function)>(#function)

namespace covey::storage::detail::s3 {

/// Never unloaded. Throws storage_error if the library or a function is missing.
class shared_library {
public:
    shared_library(const char* file, const char* title) : m_title(title), m_handle(::dlopen(file, RTLD_NOW | RTLD_LOCAL)) {
        if (m_handle == nullptr) throw storage_error(std::string("S3 needs ") + title + ": " + ::dlerror());
    }

    template <class Function>
    Function* load(const char* name) const {
        auto* const function = reinterpret_cast<Function*>(::dlsym(m_handle, name));
        if (function == nullptr) throw storage_error(std::string(m_title) + " has no function " + name);
        return function;
    }

private:
    const char* m_title;
    void* m_handle;
};

}  // namespace covey::storage::detail::s3
