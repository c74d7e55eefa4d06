// A small API server on loopback: versions, conflicts, paging, watches and a bearer token. It has no controllers.
#pragma once

#include <kubernetes/client.hpp>

namespace covey_test {

class mock_api {
public:
    using json = kubernetes::json;
    /// Sees "METHOD TARGET" before a request is served. Returns a status with which to refuse it, or 0.
    using interceptor = std::function<int(const std::string&)>;

    mock_api();
    ~mock_api();

    kubernetes::connection connection() const;
    /// Accepts only this token from now on, and writes it to the token file.
    void rotate_token(const std::string& token);
    void intercept(interceptor hook);
    /// Makes the change unseen, ends all watches, and lets all earlier versions expire.
    void compact_after(const std::function<void()>& change);
    /// Ends each watch after it has sent all changes.
    void end_watches();

    /// Creates or overwrites an object.
    void put(std::string_view plural, json object);
    void erase(std::string_view plural, const std::string& name);
    /// Returns null if there is no such object.
    json get(std::string_view plural, const std::string& name) const;
    /// Counts the requests that contain this text.
    std::size_t count(const std::string& part) const;

private:
    struct state;
    std::unique_ptr<state> m_state;
};

/// Polls for up to 100 seconds.
bool comes_true(const std::function<bool()>& condition);

}  // namespace covey_test
