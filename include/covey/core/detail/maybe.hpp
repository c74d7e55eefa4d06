// The part of std::optional that calls need for their arguments and results. It has far fewer functions to compile for each type.
#pragma once

#include <new>

namespace covey::detail {

template <class T>
class maybe {
public:
    using value_type = T;

    maybe() noexcept {}  // NOLINT(modernize-use-equals-default): that would be deleted
    maybe(const maybe&) = delete;
    maybe& operator=(const maybe&) = delete;
    ~maybe() {
        if (m_has_value) m_value.~T();
    }

    template <class... Args>
    T& emplace(Args&&... args) {  // NOLINT(cppcoreguidelines-missing-std-forward): the cast is less to compile
        if (m_has_value) m_value.~T();
        m_has_value = false;
        ::new (static_cast<void*>(__builtin_addressof(m_value))) T(static_cast<Args&&>(args)...);
        m_has_value = true;
        return m_value;
    }

    explicit operator bool() const noexcept { return m_has_value; }
    T& operator*() noexcept { return m_value; }
    const T& operator*() const noexcept { return m_value; }

private:
    union {
        T m_value;
    };
    bool m_has_value = false;
};

}  // namespace covey::detail
