// The socket between a Python process and its sidecar. covey/_apps/sidecar.py is the other end, and describes the messages.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace sidecar {

using fields = std::vector<std::string>;

struct operation {
    std::string id;
    std::string verb;
    fields arguments;
};

/// Thread-safe.
class python_link {
public:
    /// Returns the one of this process, which is never destroyed.
    static python_link& get();

    void open(int socket) noexcept { m_socket = socket; }
    /// Blocks. Returns false when Python has gone, or has sent what is no message. For one thread.
    bool receive(operation& next) const;
    /// Blocks.
    void send(const std::string& id, const char* verb, const fields& values);

    /// Has Python do a part of an operation, and returns its answer. If it is asked to stop, Python is told.
    covey::task<fields> ask(std::string id, fields values);
    void take_answer(operation answer);

private:
    struct question {
        covey::event is_answered;
        fields answer;
    };

    int m_socket = -1;
    std::mutex m_sending;
    std::mutex m_mutex;  // guards the rest
    std::map<std::string, std::shared_ptr<question>> m_questions;
    std::uint64_t m_asked = 0;
};

}  // namespace sidecar
