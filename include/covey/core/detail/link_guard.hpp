// Turns two violations of the one-definition rule into link errors: mixing header-only and compiled
// covey, and mixing Asio versions. Both would otherwise crash at run time.
//
// Every file emits an inline function that is named after its setting and contains a global label.
// The linker keeps one function of each name, so equal settings define the label once. Different
// settings define it twice, and the linker reports the label, whose name is the message.
#pragma once

#if __has_include(<asio/version.hpp>)
#include <asio/version.hpp>
#endif

#if defined(__ELF__) && !defined(__CUDA_ARCH__) && !defined(COVEY_NO_LINK_GUARD)  // mold and lld may need it to mix LTO and plain objects

#define COVEY_LINK_GUARD_NAME(setting, value) setting##_##value
#define COVEY_LINK_GUARD(setting, value, message)                                \
    [[gnu::used]] inline void COVEY_LINK_GUARD_NAME(setting, value)() noexcept { \
        __asm__(".globl " message "\n.hidden " message "\n" message ":");        \
    }

namespace covey::detail {

#if defined(COVEY_COMPILED)
COVEY_LINK_GUARD(built_in_mode, compiled, "covey_error_define_COVEY_COMPILED_in_all_files_or_in_none")
#else
COVEY_LINK_GUARD(built_in_mode, header_only, "covey_error_define_COVEY_COMPILED_in_all_files_or_in_none")
#endif

#if defined(ASIO_VERSION)
COVEY_LINK_GUARD(built_with_asio, ASIO_VERSION, "covey_error_build_covey_and_the_program_with_the_same_Asio_version")
#endif

}  // namespace covey::detail

#undef COVEY_LINK_GUARD
#undef COVEY_LINK_GUARD_NAME

#endif
