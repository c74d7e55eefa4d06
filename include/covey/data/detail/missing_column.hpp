// The error for a name that is no column of the rows.
#pragma once

#include <covey/data/error.hpp>

#include <string>
#include <string_view>

namespace covey::data::detail {

class missing_column : public data_error {
public:
    explicit missing_column(const std::string& cause, std::string_view name = {}) : data_error(cause), m_name(name) {}

    const std::string& name() const noexcept { return m_name; }

    template <class Archive>
    void serialize(Archive& archive) {
        data_error::serialize(archive);
        archive(m_name);
    }

private:
    std::string m_name;
};

}  // namespace covey::data::detail
