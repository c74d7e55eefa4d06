// Converting rows to the columns of a Delta table.
#pragma once

#include <covey/data/impl/io/delta_types.ipp>

#include <arrow/array/util.h>
#include <arrow/extension_type.h>

namespace covey::data::detail::io {

inline schema_ptr nearest_delta_schema(const arrow::Schema& schema) {
    if (schema.num_fields() == 0) throw data_error("Delta Lake cannot store rows without columns; select at least one column");
    return arrow::schema(nearest_delta_type(arrow::struct_(schema.fields()), {})->fields());
}

/// Returns a table's type with nullable members, or the type itself if covey cannot write it.
inline type_ptr without_requirements(const type_ptr& type) try { return nearest_delta_type(type, {}); } catch (const data_error&) {
    return type;
}

/// Labels the fields of a file with the extension types that the table declares, at any depth. Polars refuses a file without them.
inline arrow::FieldVector with_extensions(arrow::FieldVector fields, const arrow::FieldVector& declared) {
    for (std::size_t i = 0; i < fields.size(); ++i) {
        const type_ptr type =
            with_fields(fields[i]->type(), with_extensions(fields[i]->type()->fields(), declared.at(i)->type()->fields()));
        fields[i] = fields[i]->WithType(type);

        const std::string name = metadata_of(*declared[i], declared_name_key);
        const std::string details = metadata_of(*declared[i], declared_details_key);
        const std::shared_ptr<arrow::ExtensionType> known = arrow::GetExtensionType(name);
        // Arrow cannot read a file whose label does not suit the stored type, such as a UUID in a column of binary values.
        if (name.empty() || (known != nullptr && !known->Deserialize(type, details).ok())) continue;
        fields[i] = fields[i]->WithMetadata(arrow::key_value_metadata({extension_name_key, extension_details_key}, {name, details}));
    }
    return fields;
}

class delta_converter {
public:
    /// Throws if the rows do not fit the table's columns.
    delta_converter(const arrow::Schema& given, const output_format& how) : m_table(columns_after(given, how)) {
        m_schema = nearest_delta_schema(*m_table);
        m_labelled = arrow::schema(with_extensions(m_schema->fields(), m_table->fields()));
        m_sources.assign(m_table->fields().size(), -1);
        for (int i = 0; i < given.num_fields(); ++i) {
            const int index = find_column(*m_table, given.field(i)->name());
            if (index < 0 || m_sources[static_cast<std::size_t>(index)] >= 0 || !fits(*given.field(i), m_schema->field(index)->type())) {
                throw data_error(
                    "cannot append the column " + given.field(i)->ToString() + " to a Delta table with the columns " + describe(*m_schema) +
                    (index < 0 ? "; set `add_columns`" : "; declare its type in column_types if that is inferred, or else cast it") +
                    ", drop it, or overwrite the table");
            }
            m_sources[static_cast<std::size_t>(index)] = i;
        }
    }

    const schema_ptr& schema() const noexcept { return m_schema; }

    /// Throws if a value would change, or is a null that the table forbids.
    batch convert(const arrow::RecordBatch& rows) const {
        arrow::ArrayVector columns;
        for (std::size_t i = 0; i < m_sources.size(); ++i) {
            const arrow::Field& field = *m_schema->fields()[i];
            columns.push_back(m_sources[i] < 0 ? value_of(arrow::MakeArrayOfNull(field.type(), rows.num_rows()))
                                               : cast_exactly(rows.column(m_sources[i]), field.type(), field.name()));
            check_required(*columns.back(), *m_table->fields()[i], 0, field.name());
        }
        return arrow::RecordBatch::Make(m_labelled, rows.num_rows(), std::move(columns));
    }

private:
    /// An overwrite keeps what the table requires of the columns whose names and types stay.
    static schema_ptr columns_after(const arrow::Schema& given, const output_format& how) {
        schema_ptr table = load_schema(how.table_schema);
        if (table == nullptr) return nearest_delta_schema(given);
        if (how.change == column_change::none) return table;
        if (how.change == column_change::add) {
            arrow::FieldVector fields = table->fields();
            for (const auto& field : given.fields()) {
                if (find_column(*table, field->name()) < 0)
                    fields.push_back(arrow::field(field->name(), nearest_delta_type(field->type(), field->name())));
            }
            return arrow::schema(std::move(fields));
        }
        arrow::FieldVector fields = nearest_delta_schema(given)->fields();
        for (auto& field : fields) {
            const auto old = table->GetFieldByName(field->name());
            if (old != nullptr && without_requirements(old->type())->Equals(*field->type())) field = old;
        }
        return arrow::schema(std::move(fields));
    }

    /// Returns true if the values are of the same kind, and no member would be lost.
    static bool fits(const arrow::Field& given, const type_ptr& type) {
        const arrow::DataType& own = *given.type();
        if (own.id() == arrow::Type::NA) return true;
        if (own.num_fields() == 0) return common_type(nearest_delta_type(given.type(), given.name()), type) != nullptr;
        if (arrow::is_list(own.id())) return type->id() == arrow::Type::LIST && fits(*own.field(0), type->field(0)->type());
        if (own.id() != type->id()) return false;
        if (own.id() == arrow::Type::MAP) {
            const auto& ours = static_cast<const arrow::MapType&>(own);
            const auto& theirs = static_cast<const arrow::MapType&>(*type);
            return fits(*ours.key_field(), theirs.key_type()) && fits(*ours.item_field(), theirs.item_type());
        }
        return std::ranges::all_of(own.fields(), [&type](const auto& member) {
            const auto known = static_cast<const arrow::StructType&>(*type).GetFieldByName(member->name());
            return known != nullptr && fits(*member, known->type());
        });
    }

    /// `inherited` of the nulls are those of the enclosing struct.
    static void check_required(const arrow::Array& values, const arrow::Field& field, std::int64_t inherited, const std::string& name) {
        if (!field.nullable() && values.null_count() > inherited) {
            throw data_error("column " + in_quotes(name) +
                             " has a null, which the Delta table forbids; fill it in, or filter out those rows");
        }
        for (int i = 0; i < values.num_fields(); ++i) {
            const arrow::Field& member = *field.type()->field(i);
            if (values.type_id() == arrow::Type::STRUCT) {
                const array_ptr inner = value_of(static_cast<const arrow::StructArray&>(values).GetFlattenedField(i));
                check_required(*inner, member, values.null_count(), name + "." + member.name());
            } else {
                check_required(*value_of(static_cast<const arrow::ListArray&>(values).Flatten()), member, 0, name + "[]");
            }
        }
    }

    schema_ptr m_table;          // with the fields that are required
    schema_ptr m_schema;         // of the files
    schema_ptr m_labelled;       // the same, as the files store it
    std::vector<int> m_sources;  // the given column for each of the table's, or -1
};

}  // namespace covey::data::detail::io
